#!/bin/sh
# Copies the state of a stopped Compose stack to the volume of the single container. In the checkout:
#
#   docker compose run --rm -v evictd-state:/export --entrypoint sh cli /opt/evictd/export-state.sh
#
# The stack's own volumes stay as they are.
set -eu
umask 077

TARGET=/export

fail() {
  echo "export-state: $1" >&2
  exit 1
}

[ -d "$TARGET" ] || fail "$TARGET is missing; add -v evictd-state:$TARGET"
[ -z "$(ls -A "$TARGET")" ] ||
  fail "the volume is not empty; to replace its state, run \`docker volume rm evictd-state\` first"
[ -n "$(find /state -maxdepth 2 -name controller.journal)" ] ||
  fail "found no state; run this in the stack's own Compose project, and for compose.small.yml add -v PROJECT_state:/state/small"
if evictd get workers --timeout 2s >/dev/null 2>&1; then
  fail "the stack is still running; run \`docker compose -p NAME stop\` with its name from \`docker compose ls\`"
fi

# Each worker has a volume. The saved configuration stays behind, because it names files of the stack.
for directory in /state/*; do
  tar --create --directory "$directory" --exclude '*.last-valid-*.json' \
    --exclude ./configuration-file --exclude ./.prepared --file /tmp/state.tar .
  tar --extract --directory "$TARGET" --no-same-owner --no-overwrite-dir --file /tmp/state.tar
done

# MQTT clients keep their passwords.
printf '{"operator": "%s", "viewer": "%s", "workload": "%s"}\n' "$(cat /auth/operator.password)" \
  "$(cat /auth/viewer.password)" "$(cat /auth/workload.password)" >"$TARGET/broker-logins.json"
sync "$TARGET"/*
echo "copied the history, stopped workloads, holds and logins"
