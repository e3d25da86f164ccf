#!/bin/sh
# The containers' health check: health.sh [WORKER]. Fails unless each worker has a recent heartbeat
# and has not lost its connection to the engine.
#
# It starts no other program, because heartbeats are most likely to be late on a host that is short
# of memory. Unlike `evictd health`, it need not look for killed workers, whose container would end.

HEARTBEAT_TIMEOUT_SECONDS=30

fail() {
  echo "$1"
  exit 1
}

for file in "$RUNTIME_DIRECTORY"/${1:-*}.alive; do
  [ -e "$file" ] || fail "found no liveness file $file"
  { read -r heartbeat <"$file"; } 2>/dev/null || heartbeat=
  case ${heartbeat%.*} in "" | *[!0-9]*) fail "$file is damaged or cannot be read" ;; esac
  read -r now _ </proc/uptime # both times count from boot
  age=$((${now%.*} - ${heartbeat%.*}))
  worker=${file##*/}
  if [ "$age" -lt 0 ] || [ "$age" -ge "$HEARTBEAT_TIMEOUT_SECONDS" ]; then
    fail "${worker%.alive} has written no heartbeat for $age s"
  fi
  reason=
  { read -r reason <"${file%.alive}.unhealthy"; } 2>/dev/null
  [ -z "$reason" ] || fail "${worker%.alive} $reason"
done
