#!/bin/bash
# Starts a workload in the current directory, or a client that puts load on one.
# A workload creates $WORKLOAD.ready once it has its initial size.
set -eu
here=$(dirname "$0")
VALUE_BYTES=65000 # 16 values take 1 MiB

redis() { redis-cli -e -s "$1.socket" "${@:2}"; }
sql() { psql -q -h "$PWD/service.data" -U postgres -c "$1"; }
when_ready() { # COMMAND...
  { until "$@"; do sleep 0.2; done && touch "$WORKLOAD.ready"; } &
}

kind=$1
shift
case $kind in
python) exec python3 -I -S "$here/worker.py" "$@" ;;
node) exec node "$here/service.js" "$@" ;;
java) exec java "${@:4}" "$here/Service.java" "${@:1:3}" ;;
redis) # MIB [OPTION...]
  when_ready redis "$WORKLOAD" debug populate $((16 * $1)) item $VALUE_BYTES
  ln -sf "$(command -v redis-server)" "$WORKLOAD" # earlyoom tells instances apart only by name
  exec "./$WORKLOAD" --port 0 --unixsocket "$WORKLOAD.socket" --save '' --enable-debug-command yes "${@:2}"
  ;;
postgres) # MIB of shared buffers, which a table fills
  bin=$(dirname "$(find /usr/lib/postgresql -name initdb -print -quit)")
  as_postgres=(unshare --ipc setpriv --reuid=postgres --regid=postgres --clear-groups)
  install -d -o postgres service.data
  "${as_postgres[@]}" "$bin/initdb" --no-sync --auth=trust service.data
  when_ready sql "create unlogged table orders as select id, repeat('o', 960) as note from generate_series(1, $1 * 1000) id"
  exec "${as_postgres[@]}" "$bin/postgres" -D service.data -k "$PWD/service.data" -h '' -F \
    -c "shared_buffers=$1MB" -c work_mem=2GB -c autovacuum=off -c jit=off
  ;;
build) # JOBS
  printf '#include <bits/stdc++.h>\nbool check(const char *s) { return std::regex_search(s, std::regex(s)); }\n' >check.cc
  printf 'all: %s\n%%.o:\n\tg++ -std=c++20 -O2 -g -pipe -o $@ -c check.cc\n' "$(echo {1..500}.o)" >Makefile
  exec make --jobs "$1"
  ;;
fill-cache) # about 30 MiB/s
  for ((batch = 0; ; batch++)); do
    redis cache debug populate 100 "batch$batch" $VALUE_BYTES
    sleep 0.2
  done
  ;;
write-during-save) # changes 260 MiB, which the kernel has to copy for the saving process
  redis service bgsave
  for ((first = 0; first < 4200; first += 100)); do
    sleep 0.4
    redis service eval "for n = $first, $first + 99 do redis.call('setrange', 'item:' .. n, 0, string.rep('w', $VALUE_BYTES)) end" 0
  done
  ;;
sort) sql 'select count(note) from (select note from orders, generate_series(1, 4) copy order by id * copy offset 0) sorted' ;;
check-redis) [ "$(redis service exists item:0)" = 1 ] ;;
check-postgres) sql 'select 1' ;;
esac
