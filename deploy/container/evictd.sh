#!/bin/sh
# The image's `evictd` command. With EVICTD_SINGLE_CONTAINER, it supplies the settings of
# deploy/compose.single.yml, so that `evictd up` and every `docker exec` agree on them.
set -eu

PROGRAM=/opt/evictd/bin/evictd
OOM_GUARD_WAIT_SECONDS=5

fail() {
  echo "evictd: $1" >&2
  exit 3
}

# The Compose stack mounts EVICTD_FOLDER, so that the engine resolves links and relative paths. Its
# file cannot choose between the two paths, because docker-compose 1.29 has no conditional values.
# On Docker Desktop for Mac, a mount of / may hold only the Mac's shared folders, such as /Users.
STACK_NODEFS='nodefs: /host/root/var/lib,'
if [ -n "${EVICTD_FOLDER:-}" ] || { [ -d /host/nodefs ] && [ ! -d /host/root/var/lib ]; }; then
  case ${EVICTD_SOURCES:-} in *"$STACK_NODEFS"*)
    EVICTD_SOURCES="${EVICTD_SOURCES%%"$STACK_NODEFS"*}nodefs: /host/nodefs,${EVICTD_SOURCES#*"$STACK_NODEFS"}"
    ;;
  esac
fi

case ${EVICTD_SINGLE_CONTAINER:-false} in
true) ;;
false) exec "$PROGRAM" "$@" ;;
*) fail "environment EVICTD_SINGLE_CONTAINER: must be true or false" ;;
esac

# The state volume is on the file system of the engine's data root.
imagefs=/var/lib/evictd
[ -z "${EVICTD_IMAGEFS:-}" ] || imagefs=/host$EVICTD_IMAGEFS
# The host's procfs is preferred, because in LXC only it has that container's memory. Under Docker
# Desktop on WSL, it belongs to another PID namespace than the engine's, and so has no `self`.
proc=/host/proc
[ -d "$proc/self" ] || proc=/proc
cgroup=/host/sys/fs/cgroup
[ -d "$cgroup" ] || cgroup=/engine/cgroup
nodefs=/host${EVICTD_FOLDER:-/var/lib}
[ -n "${EVICTD_FOLDER:-}" ] || [ -d "$nodefs" ] || nodefs=/var/lib/evictd
sources="{procPath: $proc, cgroupPath: $cgroup, rootPath: /host,
  fileSystems: {nodefs: \"$nodefs\", imagefs: \"$imagefs\"}}"

export EVICTD_SOURCES="${EVICTD_SOURCES:-$sources}"
export EVICTD_BROKER="${EVICTD_BROKER:-owned:${EVICTD_PORT:-18830}}"
export EVICTD_CONFIG="${EVICTD_CONFIG:-/opt/evictd/default.yaml}"
export EVICTD_LOCAL_CONFIG="${EVICTD_LOCAL_CONFIG:-/etc/evictd/evictd.yaml}"
export EVICTD_KEEP_LAST_VALID_CONFIG="${EVICTD_KEEP_LAST_VALID_CONFIG:-true}"
export EVICTD_LOG_FORMAT="${EVICTD_LOG_FORMAT:-text}"

# Relative file names, such as the one that `init` writes, are in the directory shared with the host.
[ "$PWD" != /var/lib/evictd ] || cd /etc/evictd

if [ "${1:-}" = up ]; then
  [ -d /host/etc ] || [ -d /host/Users ] || fail "the host is not visible; add the volume /:/host:ro"
  read -r score </proc/self/oom_score_adj
  if [ "$score" -ge 0 ]; then
    # At boot, the engine answers only once it has started every container. The guard then finishes
    # in the background; `cat` ends as soon as the guard does.
    (python3 -I -S /opt/evictd/oom_guard.py -900 --own-container &) |
      timeout "$OOM_GUARD_WAIT_SECONDS" cat || true
  fi
fi
exec "$PROGRAM" "$@"
