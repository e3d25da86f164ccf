#!/bin/sh
# Runs the broker. If it fails because its database is damaged, sets the file aside so that the
# container's restart succeeds, or runs without it if the disk refuses that.
# The workers republish their state when they reconnect.
set -u

DATABASE=/mosquitto/data/mosquitto.db
DATABASE_ERROR="Couldn't open database|Unable to restore persistent"
config=/mosquitto/config/mosquitto.conf
[ -r "$config" ] || config=/mosquitto/auth/mosquitto.conf # copied by bus-init
if [ -f /mosquitto/auth/bridge.conf ]; then
  (umask 077 && awk 1 "$config" /mosquitto/auth/bridge.conf >/tmp/mosquitto.conf) && config=/tmp/mosquitto.conf
fi

mosquitto -c "$config" &
broker=$!
trap 'kill "$broker"; wait "$broker"; exit' TERM INT
trap 'kill -HUP "$broker"' HUP
status=1
while kill -0 "$broker" 2>/dev/null; do
  wait "$broker"
  status=$?
done

# The exit status does not identify the cause, so start once more and read the error.
if [ "$status" -eq 1 ] && timeout 5 mosquitto -c "$config" 2>&1 | grep -qiE "$DATABASE_ERROR"; then
  damaged=$DATABASE.damaged-$(date -u +%Y%m%dT%H%M%SZ)
  if mv "$DATABASE" "$damaged"; then
    echo "bus: moved the damaged database to $damaged"
  else
    echo "bus: the database is damaged and cannot be moved; running without it"
    (umask 077 && sed 's/^persistence true/persistence false/' "$config" >/tmp/no-database.conf)
    exec mosquitto -c /tmp/no-database.conf
  fi
fi
exit "$status"
