#!/bin/sh
# Writes the broker access rules that the configured responders need beyond the default ones.
# bus-init appends them to deploy/mosquitto/acl, so manual changes to that file stay in effect.
# Also writes the bridge to a central broker, if one is configured.
set -eu

CONFIG=/etc/evictd/deploy/evictd.local.yaml
if [ ! -e "$CONFIG" ]; then
  # The workers keep the settings of a local file that has vanished, so its rules stay too.
  [ ! -e /logins/evictd.yaml.is-local ] || exit 0
  CONFIG=/etc/evictd/evictd.yaml
fi

# Other services report problems in the file; they must not keep the broker from starting.
evictd access-list --config "$CONFIG" >/tmp/configured 2>/tmp/problems || {
  [ $? -eq 3 ] || cat /tmp/problems >&2
  exit 0
}
! grep -q ': is empty, so' /tmp/problems || exit 0 # the same goes for a file that was emptied
evictd access-list >/tmp/default
awk '
  $1 == "user" { user = $0 }
  NR == FNR { is_default[user, $0] = 1; next }
  $1 == "topic" && !is_default[user, $0] { print user; print }
' /tmp/default /tmp/configured >/tmp/acl

mkdir -p /tmp/bridge
if grep -q bridge "$CONFIG"; then # saves starting Python once more
  evictd fleet bridge-config /tmp/bridge --mounted-at /mosquitto/auth --config "$CONFIG" 2>/tmp/problems || {
    # The previous bridge may not have used TLS, so the broker starts without one. Workers report why.
    cat /tmp/problems >&2
    rm -f /tmp/bridge/*
    tail -n 1 /tmp/problems | sed 's/^evictd: //' >/tmp/bridge/.problem
    chmod a+rX /tmp/bridge /tmp/bridge/.problem
  }
fi

# Each is replaced only when complete, because a restart of the stack runs bus-init at the same
# time. On a full or read-only disk, the broker starts with the previous one.
for name in acl bridge; do
  diff -r "/tmp/$name" "/logins/$name" >/dev/null 2>&1 && continue
  rm -rf "/logins/$name.new" 2>/dev/null || true
  if cp -Rp "/tmp/$name" "/logins/$name.new"; then
    [ ! -d "/logins/$name" ] || rm -rf "/logins/$name"
    mv "/logins/$name.new" "/logins/$name"
  else
    rm -rf "/logins/$name.new" 2>/dev/null || true
    echo "bus-acl: cannot update /logins/$name; the next start will try again" >&2
  fi
done
