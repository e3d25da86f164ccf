#!/bin/sh
# A responder that uses only a POSIX shell, mosquitto_pub and mosquitto_sub.
#
#   NODE=demo-7 examples/responder.sh -h 127.0.0.1 -p 1883 -- sh -c 'echo "saving $POD"; sleep 3'
#
# It runs the command before the eviction of any workload that has the label drain=yes or names this
# responder. NAMESPACE, POD and POD_UID identify the workload. The command is terminated if the
# responder stops being Active.
#
# Options before -- are passed to the Mosquitto clients. None are needed with
# XDG_CONFIG_HOME=DIRECTORY, after `evictd client-config --folder DIRECTORY`.
set -u
: "${NODE:?must be set to the node name}" "${NAME:=acme.io/script}"
root=evictd/v1/$NODE
mqtt_options=
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    mqtt_options="$mqtt_options $1"
    shift
done
[ $# -gt 1 ] || { echo "usage: NODE=... $0 [mosquitto options] -- command..." >&2; exit 2; }
shift

state_dir=$(mktemp -d) # one file per Eviction UID, containing the handler PID or "finished"
epoch=$(date +%s)000
registration="\"epoch\":$epoch,\"connection\":1,\"selector\":{\"matchLabels\":{\"drain\":\"yes\"}}"

publish() { # topic, payload; state is retained
    # shellcheck disable=SC2086 # split into separate options
    mosquitto_pub $mqtt_options -q 1 -r -t "$root/$1" -m "$2"
}

report() { # Eviction topic, uid, message, optionally "completionTime" to report completion
    now=$(date -u +%Y-%m-%dT%H:%M:%SZ)
    publish "$1/responders/$NAME" \
        "{\"evictionUid\":\"$2\",\"message\":\"$3\",\"heartbeatTime\":\"$now\"${4:+,\"$4\":\"$now\"}}"
}

run_command() { # topic, uid, command...; add heartbeats if the command can exceed 20 minutes
    topic=$1 uid=$2
    shift 2
    report "$topic" "$uid" started
    "$@" &
    trap 'kill $!; exit' TERM
    wait $!
    code=$?
    trap '' TERM # finish sending the completion
    report "$topic" "$uid" "exited with $code" completionTime
    echo finished >"$state_dir/$uid"
}

handle_eviction() { # topic, Eviction as JSON, command...
    topic=${1#"$root/"} eviction=$2
    shift 2
    uid=${eviction#*'"uid":"'} uid=${uid%%'"'*}
    case $uid in '' | *[!0-9a-f-]*) return ;; esac # deleted, or an invalid UID
    chain=${eviction#*'"targetResponders":['} chain=${chain%%]*} entry=${chain#*"{\"name\":\"$NAME\""}
    [ "$entry" != "$chain" ] || return # this responder is not in the chain
    job=$(cat "$state_dir/$uid" 2>/dev/null)
    case ${entry%%\}*}$job in
    *'"state":"Active"')
        target=${eviction#*'"pod":{"name":"'}
        NAMESPACE=${topic#evictions/} NAMESPACE=${NAMESPACE%%/*} POD=${target%%'"'*}
        POD_UID=${target#*'"uid":"'} POD_UID=${POD_UID%%'"'*}
        export NAMESPACE POD POD_UID
        run_command "$topic" "$uid" "$@" &
        [ -s "$state_dir/$uid" ] || echo $! >"$state_dir/$uid"
        ;;
    *'"state":"Active"'*) ;; # already running or finished
    *'"state":"'*[0-9])
        echo finished >"$state_dir/$uid"
        kill "$job"
        ;;
    esac
}

cleanup() {
    trap '' TERM INT
    # shellcheck disable=SC2013 # each file has one word
    for job in $(cat "$state_dir"/*-* 2>/dev/null); do
        [ "$job" = finished ] || kill "$job"
    done
    kill "$subscription" # a clean disconnect suppresses the last will
    wait "$subscription" # if one is sent after all, it must not come last
    publish "responders/$NAME" "{\"status\":\"disconnected\",$registration}"
    rm -r "$state_dir"
    exit 0
}

# Read the retained reports to skip Evictions that were completed before a restart.
# shellcheck disable=SC2086
mosquitto_sub $mqtt_options -q 1 -W 1 -t "$root/evictions/+/+/responders/$NAME" -F %p |
    while read -r payload; do
        uid=${payload#*'"evictionUid":"'} uid=${uid%%'"'*}
        case $uid in *[!0-9a-f-]*) continue ;; esac
        case $payload in *'"completionTime":"'*) echo finished >"$state_dir/$uid" ;; esac
    done

mkfifo "$state_dir/bus"
# shellcheck disable=SC2086
mosquitto_sub $mqtt_options -q 1 -F '%t %p' -t "$root/evictions/+/+" -t "$root/responders/$NAME" \
    --will-topic "$root/responders/$NAME" --will-payload "{\"status\":\"lost\",$registration}" \
    --will-qos 1 --will-retain >"$state_dir/bus" &
subscription=$!
trap cleanup TERM INT
publish "responders/$NAME" "{\"status\":\"ready\",$registration}"

while read -r topic payload; do
    case $topic in
    "$root/evictions/"*) handle_eviction "$topic" "$payload" "$@" ;;
    *) case $payload in # register again after a reconnect
        *'"lost"'*"$epoch"*) publish "responders/$NAME" "{\"status\":\"ready\",$registration}" ;;
        esac ;;
    esac
done <"$state_dir/bus"
cleanup
