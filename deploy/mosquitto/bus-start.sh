#!/bin/sh
# Runs the broker. If it fails because its database is damaged, sets the file aside so that the
# container's restart succeeds, or runs without it if the disk refuses that.
# The workers republish their state when they reconnect.
set -u

DATABASE=/mosquitto/data/mosquitto.db
AT_START=$DATABASE.at-start
OUTPUT=/tmp/broker-output
config=/mosquitto/config/mosquitto.conf
[ -r "$config" ] || config=/mosquitto/auth/mosquitto.conf # copied by bus-init
if [ -f /mosquitto/auth/bridge.conf ]; then
  (umask 077 && awk 1 "$config" /mosquitto/auth/bridge.conf >/tmp/mosquitto.conf) && config=/tmp/mosquitto.conf
fi

# Copies the broker's log, and succeeds if it reported a database that it could not read. The exit
# status does not identify that cause.
find_database_error() {
  result=1
  while IFS= read -r line; do
    printf '%s\n' "$line"
    case ${line#*: } in "Error: Couldn't open database"*) result=0 ;; esac
  done
  return "$result"
}

# Mosquitto 2.1 replaces even a database that it could not read, so a link preserves the original.
rm -f "$AT_START" "$OUTPUT"
ln "$DATABASE" "$AT_START" 2>/dev/null
mkfifo "$OUTPUT" || exit
find_database_error <"$OUTPUT" &
reader=$!

mosquitto -c "$config" >"$OUTPUT" 2>&1 &
broker=$!
trap 'kill "$broker"; wait "$broker"; status=$?; wait "$reader"; exit "$status"' TERM INT
trap 'kill -HUP "$broker"' HUP
status=1
while kill -0 "$broker" 2>/dev/null; do
  wait "$broker"
  status=$?
done

if wait "$reader"; then
  damaged=$DATABASE.damaged-$(date -u +%Y%m%dT%H%M%SZ)
  original=$AT_START
  [ -e "$original" ] || original=$DATABASE
  if mv "$original" "$damaged" && rm -f "$DATABASE"; then
    echo "bus: moved the damaged database to $damaged"
  else
    echo "bus: the database is damaged and cannot be moved; running without it"
    (umask 077 && sed 's/^persistence true/persistence false/' "$config" >/tmp/no-database.conf)
    exec mosquitto -c /tmp/no-database.conf
  fi
fi
exit "$status"
