#!/bin/sh
# The steps of docs/walkthrough.md that are more than one published file. It needs only
# ./pub and ./sub, and uses only demo nodes.
set -eu

CHECKOUT=$(dirname "$0")/..
NODE=evictd/v1/demo-try
case ${1:-}:${2:-} in
--node:demo-*)
  NODE=evictd/v1/$2
  shift 2
  ;;
esac
REQUEST=$NODE/evictionrequests/example.com/admin/shop/maintenance
SECOND_REQUEST=$NODE/evictionrequests/example.com/autoscaler/shop/scale-down

usage() {
  cat >&2 <<END
usage: $0 [--node demo-NAME] COMMAND

The default node is demo-try.

  watch                 print the reason and message of each event
  reset                 delete the node and its requests
  heartbeat RESPONDER   report that a responder, such as example.com/drain, is still working
  complete RESPONDER    report that it has finished
  await-deletion TOPIC  wait until no retained object matches the topic
END
  exit 2
}

# Prints the first string field of that name in the JSON on standard input.
read_field() { # NAME
  grep -Eo "\"$1\":\"([^\"\\\\]|\\\\.)*\"" | sed -n '1{s/^[^:]*:"//;s/"$//;s/\\"/"/g;p;}'
}

watch_events() {
  "$CHECKOUT/sub" -t "$NODE/events/#" -v | while read -r topic event; do
    printf '%s: %s\n' "${topic##*/}" "$(printf '%s\n' "$event" | read_field message)"
  done
}

# Succeeds if the broker retains a message on the topic. Otherwise the client times out with 27.
exists() { # TOPIC
  length=$("$CHECKOUT/sub" -t "$1" -C 1 -W 1 -F %l 2>&1) || [ $? = 27 ] || fail "$length"
  case $length in [1-9]*) ;; *) return 1 ;; esac
}

await_deletion() { # TOPIC SECONDS
  deadline=$(($(date +%s) + $2))
  while exists "$1"; do
    [ "$(date +%s)" -lt "$deadline" ] || fail "$1 still exists after $2 s; is evictd running?"
    sleep 0.2
  done
}

# An empty retained message deletes an object.
reset() {
  for topic in "$REQUEST" "$SECOND_REQUEST" "$NODE/observation"; do
    "$CHECKOUT/pub" -q 1 -t "$topic" -r -n
  done
  await_deletion "$NODE/decision" 15
}

# Prints the topic and UID of the Eviction in which the responder is Active.
find_eviction() { # RESPONDER
  "$CHECKOUT/sub" -t "$NODE/evictions/+/+" -v -W 1 2>/dev/null |
    grep -E "\"name\":\"$1\"[^}]*\"state\":\"Active\"" | tail -n 1 | while read -r topic eviction; do
    echo "$topic $(printf '%s\n' "$eviction" | read_field uid)"
  done
}

# A report carries the UID of the Eviction, not that of the pod.
report() { # RESPONDER TIME_FIELD [MORE_JSON]
  for _ in 1 2 3; do
    found=$(find_eviction "$1")
    [ -z "$found" ] || break
  done
  [ -n "$found" ] || fail "$1 is not active; name the responder of the latest ResponderActive event, or start the section again"
  topic=${found% *}/responders/$1
  payload="{\"evictionUid\": \"${found#* }\", \"$2\": \"$(date -u +%Y-%m-%dT%H:%M:%SZ)\"${3:-}}"
  echo "+ ./pub -t $topic -m '$payload'" >&2
  "$CHECKOUT/pub" -q 1 -t "$topic" -m "$payload"
}

fail() {
  echo "$0: $1" >&2
  exit 1
}

case $#:${1:-} in
1:watch) watch_events ;;
1:reset) reset ;;
2:heartbeat) report "$2" heartbeatTime ', "message": "closing connections"' ;;
2:complete) report "$2" completionTime ;;
2:await-deletion) await_deletion "$2" 90 && echo deleted ;;
*) usage ;;
esac
