#!/bin/sh
# The Compose health check: `evictd health [WORKER]`, without starting Python while all is well.
# Any doubt is left to `evictd health`, which explains the problem. This script need not look for
# killed workers, because their container would have ended.

HEARTBEAT_TIMEOUT_SECONDS=30

is_recent() { # FILE: both times count from boot
  read -r heartbeat <"$1" && read -r now _ </proc/uptime || return 1
  case ${heartbeat%.*} in "" | *[!0-9]*) return 1 ;; esac
  age=$((${now%.*} - ${heartbeat%.*}))
  [ "$age" -ge 0 ] && [ "$age" -lt "$HEARTBEAT_TIMEOUT_SECONDS" ]
}

for file in "$RUNTIME_DIRECTORY"/${1:-*}.alive; do
  is_recent "$file" 2>/dev/null || exec evictd health "$@"
done
