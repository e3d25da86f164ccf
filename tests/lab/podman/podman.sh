#!/usr/bin/env bash
# Manages a private Podman API service for one test run. As root:
#
#   podman.sh packages    install Podman and what it needs to run a container
#   podman.sh start       start its service and wait until it answers
#   podman.sh image TAR   import a file system as the image "base"
#   podman.sh stop        stop the service and remove its containers, cgroups and directory
#   podman.sh sweep       stop every service in PODMAN_CACHE whose test run is gone
#
# PODMAN_FOLDER  this service's socket, images, configuration and log
# PODMAN_CGROUP  parent cgroup of its containers, limited to PODMAN_CAP_MIB of memory
# PODMAN_USER    root or an unprivileged user; on cgroup v1, rootless containers share PODMAN_CGROUP
# PODMAN_DATA_MIB  if set, the storage is a tmpfs of this size
# PODMAN_REGISTRY  the address of a registry without TLS
#
# Nothing is written to /etc, and all mounts are in the service's private mount namespace.
set -euo pipefail

PODMAN_CACHE=${PODMAN_CACHE:-/var/tmp/evictd-engine}
PODMAN_USER=${PODMAN_USER:-root}
PODMAN_FOLDER=${PODMAN_FOLDER:-$PODMAN_CACHE/podman-$PODMAN_USER-$$}
PODMAN_CGROUP=${PODMAN_CGROUP:-evictd-${PODMAN_FOLDER##*/}}
PODMAN_CAP_MIB=${PODMAN_CAP_MIB:-1536}
SOCKET=$PODMAN_FOLDER/run/podman/podman.sock
export DOCKER_HOST=unix://$SOCKET
. "$(dirname "$0")/../../../lab/common.sh"

packages() {
  lock_cache "$PODMAN_CACHE"
  install_missing "$PODMAN_CACHE/podman-apt.log" podman crun runc netavark aardvark-dns uidmap
}

# Adapts Podman to a nested host: its default ulimits are too high there, crun rejects hybrid
# cgroups, and systemd and journald are absent.
settings() {
  cat >"$PODMAN_FOLDER/containers.conf" <<END
[containers]
default_ulimits = ["nofile=20000:20000", "nproc=20000:20000"]
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = "$PODMAN_FOLDER/networks"
END
  printf '[[registry]]\nlocation = "%s"\ninsecure = true\n' "${PODMAN_REGISTRY:-127.0.0.1}" >"$PODMAN_FOLDER/registries.conf"
  # ignore_chown_errors: a user without subordinate IDs must own all files of an image.
  cat >"$PODMAN_FOLDER/storage.conf" <<END
[storage]
driver = "overlay"
graphroot = "$PODMAN_FOLDER/storage"
rootless_storage_path = "$PODMAN_FOLDER/storage"
runroot = "$PODMAN_FOLDER/run/storage"
[storage.options.overlay]
ignore_chown_errors = "true"
END
}

groups() {
  local hierarchy
  if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
    echo "/sys/fs/cgroup/$PODMAN_CGROUP"
  else
    for hierarchy in /sys/fs/cgroup/*/; do echo "$hierarchy$PODMAN_CGROUP"; done
  fi
}

# A cpuset cgroup accepts no processes until its CPUs and memory nodes are set.
prepare_groups() {
  local directory limit file
  for directory in $(groups); do
    mkdir -p "$directory"
    for file in cpuset.cpus cpuset.mems; do
      if [ -f "$directory/$file" ]; then cat "$directory/../$file" >"$directory/$file"; fi
    done
    for limit in memory.limit_in_bytes memory.max; do
      if [ -f "$directory/$limit" ]; then echo $((PODMAN_CAP_MIB << 20)) >"$directory/$limit"; fi
    done
  done
}

start() {
  local directory as=()
  mkdir -p "$PODMAN_FOLDER"/{run/podman,storage,tmp,networks,home,lib}
  settings
  prepare_groups
  if [ "$PODMAN_USER" != root ]; then
    as=(setpriv --reuid "$PODMAN_USER" --regid "$(id -g "$PODMAN_USER")" --clear-groups)
    chown -R "$PODMAN_USER" "$PODMAN_FOLDER"
    chmod 700 "$PODMAN_FOLDER/run"
  fi
  # Podman writes here even when configured with other directories.
  mkdir -p /var/lib/containers /run/containers
  for directory in $(groups); do echo $$ >"$directory/cgroup.procs"; done
  # shellcheck disable=SC2016 # the inner shell expands it
  setsid unshare --mount --propagation private sh -c '
    mount --bind "$1/lib" /var/lib/containers
    mount --bind "$1/lib" /run/containers
    [ -z "$2" ] || mount -t tmpfs -o "size=$2m" small "$1/storage"
    echo $$ >"$1/service.pid"
    shift 2
    exec "$@"' sh "$PODMAN_FOLDER" "${PODMAN_DATA_MIB:-}" "${as[@]}" env -i PATH="$PATH" HOME="$PODMAN_FOLDER/home" \
    XDG_RUNTIME_DIR="$PODMAN_FOLDER/run" TMPDIR="$PODMAN_FOLDER/tmp" \
    CONTAINERS_CONF="$PODMAN_FOLDER/containers.conf" CONTAINERS_STORAGE_CONF="$PODMAN_FOLDER/storage.conf" \
    CONTAINERS_REGISTRIES_CONF="$PODMAN_FOLDER/registries.conf" \
    podman --tmpdir "$PODMAN_FOLDER/run/libpod" system service --time=0 "unix://$SOCKET" \
    >"$PODMAN_FOLDER/log" 2>&1 </dev/null &
  retry 200 docker version || { cat "$PODMAN_FOLDER/log" >&2; exit 1; }
}

stop() {
  docker ps --all --quiet 2>/dev/null | xargs -r timeout 30 docker rm --force >/dev/null 2>&1 || true
  # This also kills the service and its helpers, which run in the same cgroups.
  # shellcheck disable=SC2046 # split into directories
  remove_cgroups $(groups)
  rm -rf "$PODMAN_FOLDER"
}

# Each directory name ends with the PID of its test run.
sweep() {
  local directory
  for directory in "$PODMAN_CACHE"/podman-*-[0-9]*; do
    [ -d "$directory" ] || continue
    [ -d "/proc/${directory##*-}" ] || PODMAN_FOLDER=$directory PODMAN_CGROUP=evictd-${directory##*/} "$0" stop
  done
}

case ${1:-} in
packages | start | stop | sweep) "$1" ;;
image) docker import "$2" base >/dev/null ;;
*)
  sed -n '4,9p' "$0" >&2
  exit 2
  ;;
esac
