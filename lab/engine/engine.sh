#!/usr/bin/env bash
# Manages a private Docker Engine for one test run. As root:
#
#   engine.sh packages           install engine, Compose 1.29, Compose v2 and buildx
#   engine.sh sudo               unpack sudo into the cache, without installing it
#   engine.sh podman             unpack Debian testing's Podman into the cache, and print its directory
#   engine.sh base               build the root filesystem of the stand-in images, and print its path
#   engine.sh start host|netns   start dockerd on the host's network, or in an isolated namespace
#   engine.sh reboot host|netns  restart dockerd but keep its containers, as a host reboot would
#   engine.sh relaunch           restart dockerd in its namespaces, as its service manager would
#   engine.sh images             import the stand-ins for the images that the Compose files name
#   engine.sh reset              remove everything from a running engine except the stand-ins
#   engine.sh inside COMMAND...  run a command where published ports are (dockerd's network namespace)
#   engine.sh beside COMMAND...  run a command that sees the engine's files (dockerd's mount namespace)
#   engine.sh environment        print the variables that a client of this engine needs
#   engine.sh stop               stop dockerd and remove its containers, volumes, networks and cgroups
#   engine.sh remove             stop, then remove images and build cache too
#   engine.sh sweep              stop every engine in the cache whose test run is gone
#
# ENGINE_CACHE     downloads shared by all engines
# ENGINE_FOLDER    this engine's socket, images and log
# ENGINE_CGROUP    parent cgroup of its containers
# ENGINE_CAP_MIB   memory limit of that cgroup, which protects the host from the tests
# ENGINE_DATA_MIB  if set, the data root is a tmpfs of this size with ENGINE_DATA_INODES inodes,
#                  mounted only in dockerd's mount namespace
# ENGINE_REMAP     if set, the engine runs with userns-remap and has its own images
# ENGINE_LIVE_RESTORE  if set, containers keep running while dockerd is relaunched
# ENGINE_CONTAINERD_STORE  if set, Docker 28.5 or later runs with the containerd image store
# ENGINE_CONTAINERD_MIB    if set, that engine uses a separate containerd, as on a host with a moved
#                  data root. Its root, ENGINE_FOLDER/containerd, is a tmpfs of this size in dockerd's
#                  mount namespace. Implies ENGINE_CONTAINERD_STORE.
#
# Packages come from the host's apt and pip sources. Images are built from Debian packages and
# conda-forge's Python, so no registry is needed.
set -euo pipefail

ENGINE_CACHE=${ENGINE_CACHE:-/var/tmp/evictd-engine}
ENGINE_FOLDER=${ENGINE_FOLDER:-$ENGINE_CACHE/engine-0}
ENGINE_CGROUP=${ENGINE_CGROUP:-evictd-lab-0}
ENGINE_CAP_MIB=${ENGINE_CAP_MIB:-1536}
ENGINE_DATA_MIB=${ENGINE_DATA_MIB:-}
ENGINE_DATA_INODES=${ENGINE_DATA_INODES:-0}
ENGINE_CONTAINERD_MIB=${ENGINE_CONTAINERD_MIB:-}
ENGINE_CONTAINERD_STORE=${ENGINE_CONTAINERD_STORE:-$ENGINE_CONTAINERD_MIB}
HERE=$(cd "$(dirname "$0")" && pwd)
PID_FILE=$ENGINE_FOLDER/dockerd.pid
# The data root: persistent by default, otherwise the mount point of the tmpfs.
DATA=$ENGINE_FOLDER/data
[ -z "$ENGINE_CONTAINERD_STORE" ] || DATA=$ENGINE_FOLDER/recent
[ -z "$ENGINE_DATA_MIB" ] || DATA=$ENGINE_FOLDER/small
[ -z "${ENGINE_REMAP:-}" ] || DATA=$ENGINE_FOLDER/remapped
CONTAINERD_ROOT=$ENGINE_FOLDER/containerd
PLUGINS=$ENGINE_CACHE/client/cli-plugins
RECENT_RELEASE=forky
RECENT=$ENGINE_CACHE/$RECENT_RELEASE
TRUSTED=/etc/ssl/certs/ca-certificates.crt
# Debian's release for the stand-ins, as in the real Python image.
RELEASE=trixie
# The name of each stand-in's Dockerfile, by image.
declare -A STAND_INS=([python:3.15-slim]=python [python:3.12-slim]=earlier-python
  [eclipse-mosquitto:2.1.4-alpine]=mosquitto [wollomatic/socket-proxy:1.14.0]=socket-proxy)
export DOCKER_HOST=unix://$ENGINE_FOLDER/docker.sock DOCKER_CONFIG=$ENGINE_CACHE/client
. "$HERE/../common.sh"
BASE=$ENGINE_CACHE/base-$RELEASE-$RECENT_RELEASE-$PYTHON_VERSION.tar

mirror() {
  # shellcheck disable=SC2016 # apt expands it
  apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Component: main' | head -n 1
}

packages() {
  lock_cache "$ENGINE_CACHE"
  install_missing "$ENGINE_CACHE/apt.log" docker.io docker-compose mmdebstrap debian-archive-keyring iptables iproute2 \
    ca-certificates
  [ -x "$PLUGINS/docker-compose" ] || client_plugins
  [ -z "$ENGINE_CONTAINERD_STORE" ] || [ -d "$RECENT" ] || unpack "$RECENT_RELEASE" "$RECENT" docker.io containerd
}

# Older Debian releases lack Compose v2 and buildx.
client_plugins() {
  unpack "$RELEASE" "$ENGINE_CACHE/unpacked" docker-compose docker-buildx
  mkdir -p "$PLUGINS"
  cp "$ENGINE_CACHE"/unpacked/usr/libexec/docker/cli-plugins/* "$PLUGINS/"
  rm -rf "$ENGINE_CACHE/unpacked"
}

# Only root may enter the directory, because the program is setuid.
unpack_sudo() {
  lock_cache "$ENGINE_CACHE"
  install -d -m 0700 "$ENGINE_CACHE/sudo"
  [ -d "$ENGINE_CACHE/sudo/files" ] ||
    unpack "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$ENGINE_CACHE/sudo/files" sudo
}

# The program is linked to its own libraries, since it runs itself again by its path.
unpack_podman() {
  local directory=$ENGINE_CACHE/podman-$RECENT_RELEASE libraries
  lock_cache "$ENGINE_CACHE"
  if [ ! -x "$directory/bin/podman" ]; then
    install_missing "$ENGINE_CACHE/apt.log" patchelf
    unpack "$RECENT_RELEASE" "$directory" podman libc6 libgpgme45 libassuan9 libgpg-error0 libseccomp2 \
      libsqlite3-0 libsubid6 >&2
    libraries=$(dirname "$directory"/usr/lib/*/libc.so.6)
    mkdir "$directory/bin"
    patchelf --set-interpreter "$libraries"/ld-linux*.so.? --force-rpath --set-rpath "$libraries" \
      --output "$directory/bin/podman" "$directory/usr/bin/podman"
    chmod 755 "$directory/bin/podman"
  fi
  echo "$directory/bin"
}

# Extracts packages, using a separate apt state so that the host's sources stay unchanged.
unpack() { # RELEASE DIRECTORY PACKAGE...
  local state=$ENGINE_CACHE/apt release=$1 directory=$2
  shift 2
  rm -rf "$state" "$directory"
  mkdir -p "$state"/{lists,cache/archives}/partial "$state/files"
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mirror) $release main" >"$state/sources.list"
  local options=(-o Dir::Etc::sourcelist="$state/sources.list" -o Dir::Etc::sourceparts=/dev/null
    -o Dir::State::lists="$state/lists" -o Dir::Cache="$state/cache" -o APT::Sandbox::User=root)
  apt_get "${options[@]}" update
  (cd "$state" && apt_get "${options[@]}" download "$@")
  for archive in "$state"/*.deb; do dpkg-deb -x "$archive" "$state/files"; done
  mv "$state/files" "$directory"
  rm -rf "$state"
}

base() {
  lock_cache "$ENGINE_CACHE"
  [ -s "$BASE" ] || build_base >&2
  echo "$BASE"
}

build_base() {
  fetch_python "$ENGINE_CACHE/python"
  # Mosquitto 2.1 for mosquitto.dockerfile, with the libraries that are missing or too old in $RELEASE.
  unpack "$RECENT_RELEASE" "$ENGINE_CACHE/mosquitto" mosquitto mosquitto-clients libmosquitto1 \
    libc6 libc-bin libdlt3 libpicohttpparser1
  # Copy the host's CA bundle, since the package index may use a private CA.
  mmdebstrap --quiet --variant=minbase --mode=root --format=tar \
    --include=python3,python3-pip,python3-venv,ca-certificates,mosquitto,mosquitto-clients,libmicrohttpd12t64 \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
    --dpkgopt='path-exclude=/usr/share/locale/*' \
    --customize-hook="copy-in $TRUSTED ${TRUSTED%/*}" \
    --customize-hook="copy-in $ENGINE_CACHE/python $ENGINE_CACHE/mosquitto /opt" \
    "$RELEASE" "$BASE.partial" "$(mirror)"
  rm -rf "$ENGINE_CACHE"/{python,mosquitto}
  mv "$BASE.partial" "$BASE"
}

images() {
  [ "$(docker image inspect --format '{{.Comment}}' evictd-lab-base 2>/dev/null)" = "$(describe_base)" ] || import_base
  # BuildKit would need a network to look the base image up by name; the classic builder does not.
  export DOCKER_BUILDKIT=0
  local image
  for image in "${!STAND_INS[@]}"; do stand_in "$image" "${STAND_INS[$image]}"; done
}

# The data root outlives the engine, and an engine that was killed has not even removed its containers.
reset() {
  local image
  docker ps --all --quiet | xargs -r docker rm --force
  docker volume ls --quiet | xargs -r docker volume rm
  docker network prune --force
  for image in $(docker images --filter dangling=false --format '{{.Repository}}:{{.Tag}}'); do
    [[ $image == evictd-lab-base:latest || -v STAND_INS[$image] ]] || docker rmi "$image"
  done
  docker builder prune --all --force
  docker image prune --force
}

stand_in() {
  docker build --tag "$1" --file "$HERE/$2.dockerfile" "$HERE" >"$ENGINE_FOLDER/build.log" 2>&1 \
    || { cat "$ENGINE_FOLDER/build.log" >&2; exit 1; }
}

# Identifies the archive, so that an engine imports it again when it has been rebuilt.
describe_base() { stat --format '%n %Y' "$BASE"; }

import_base() {
  local index settings
  settings="ENV PIP_CERT=$TRUSTED PIP_DISABLE_PIP_VERSION_CHECK=1"
  index=$(python3 -m pip config get global.index-url 2>/dev/null || true)
  index=${PIP_INDEX_URL:-$index}
  [ -z "$index" ] || settings="$settings PIP_INDEX_URL=$index"
  docker import --message "$(describe_base)" --change "$settings" "$BASE" evictd-lab-base >/dev/null
}

memory_group() {
  if [ -d /sys/fs/cgroup/memory ]; then echo "/sys/fs/cgroup/memory/$ENGINE_CGROUP memory.limit_in_bytes"
  else echo "/sys/fs/cgroup/$ENGINE_CGROUP memory.max"; fi
}

start() {
  mkdir -p "$ENGINE_FOLDER"
  stop
  launch "$1"
}

reboot_engine() {
  local process
  if process=$(engine_process); then end "$process"; fi
  rm -f "$PID_FILE"
  stop_containerd
  launch "$1"
}

relaunch() {
  local process command
  process=$(engine_process)
  mapfile -d '' command <"/proc/$process/cmdline"
  exec 7<"/proc/$process/ns/mnt" 8<"/proc/$process/ns/net"
  end "$process"
  [ -z "$ENGINE_CONTAINERD_STORE" ] || PATH=$RECENT/usr/sbin:$RECENT/usr/bin:$PATH
  setsid nsenter --mount=/proc/self/fd/7 --net=/proc/self/fd/8 "${command[@]}" \
    >>"$ENGINE_FOLDER/log" 2>&1 </dev/null &
  retry 300 docker info || { cat "$ENGINE_FOLDER/log" >&2; exit 1; }
}

launch() {
  local arguments directory limit mounted=()
  read -r directory limit < <(memory_group)
  mkdir -p "$directory"
  echo $((ENGINE_CAP_MIB << 20)) >"$directory/$limit"
  echo '{}' >"$ENGINE_FOLDER/daemon.json"
  arguments=(--config-file "$ENGINE_FOLDER/daemon.json" --data-root "$DATA" --exec-root "$ENGINE_FOLDER/run"
    --pidfile "$PID_FILE" --host "$DOCKER_HOST" --cgroup-parent "/$ENGINE_CGROUP")
  [ -z "${ENGINE_LIVE_RESTORE:-}" ] || arguments+=(--live-restore)
  if [ -n "$ENGINE_DATA_MIB" ]; then
    mkdir -p "$DATA"
    # shellcheck disable=SC2016 # the inner shell expands it
    mounted=(sh -c 'mount -t tmpfs -o "$1" small "$2" && shift 2 && exec "$@"' mounted
      "size=${ENGINE_DATA_MIB}m,nr_inodes=$ENGINE_DATA_INODES" "$DATA")
  fi
  if [ -n "${ENGINE_REMAP:-}" ]; then
    # Only dockerd's mount namespace gets the range of subordinate IDs.
    echo daemon:200000:65536 >"$ENGINE_FOLDER/subid"
    # shellcheck disable=SC2016 # the inner shell expands it
    mounted+=(sh -c 'mount --bind "$1" /etc/subuid && mount --bind "$1" /etc/subgid && shift && exec "$@"' mounted
      "$ENGINE_FOLDER/subid")
    arguments+=(--userns-remap daemon)
  fi
  if [ -n "$ENGINE_CONTAINERD_STORE" ]; then
    echo '{"features": {"containerd-snapshotter": true}}' >"$ENGINE_FOLDER/daemon.json"
    # Hide the host's containerd, which dockerd would use for images instead of starting its own.
    mkdir -p /run/containerd
    mounted+=(sh -c 'mount -t tmpfs hidden /run/containerd && exec "$@"' mounted
      env "PATH=$RECENT/usr/sbin:$RECENT/usr/bin:$PATH")
  fi
  if [ -n "$ENGINE_CONTAINERD_MIB" ]; then
    mounted+=("$HERE/engine.sh" with-containerd)
    arguments+=(--containerd /run/containerd/containerd.sock)
  fi
  case $1 in
  host)
    # Leave the host's network configuration untouched.
    setsid unshare --mount --propagation private "${mounted[@]}" dockerd "${arguments[@]}" \
      --bridge=none --iptables=false --ip6tables=false --ip-forward=false \
      >"$ENGINE_FOLDER/log" 2>&1 </dev/null &
    ;;
  netns)
    setsid unshare --mount --net --propagation private "${mounted[@]}" \
      sh -c 'ip link set lo up && exec dockerd "$@"' dockerd "${arguments[@]}" >"$ENGINE_FOLDER/log" 2>&1 </dev/null &
    ;;
  *) usage ;;
  esac
  retry 300 docker info || { cat "$ENGINE_FOLDER/log" >&2; exit 1; }
}

# Starts containerd in the current namespaces, and then becomes the command.
with_containerd() { # COMMAND...
  mkdir -p "$CONTAINERD_ROOT"
  mount -t tmpfs -o "size=${ENGINE_CONTAINERD_MIB}m" containerd "$CONTAINERD_ROOT"
  printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' >"$CONTAINERD_ROOT.toml"
  (
    containerd --root "$CONTAINERD_ROOT" --config "$CONTAINERD_ROOT.toml" &
    echo $! >"$CONTAINERD_ROOT.pid"
  )
  retry 300 test -S /run/containerd/containerd.sock
  exec "$@"
}

stop_containerd() {
  local process
  if process=$(find_process "$CONTAINERD_ROOT.pid" "--root $CONTAINERD_ROOT"); then end "$process"; fi
  rm -f "$CONTAINERD_ROOT.pid"
}

# Prints the PID in a file, after checking its command line in case the PID was reused.
find_process() { # PID_FILE ARGUMENTS
  local process
  process=$(cat "$1" 2>/dev/null) || return 1
  { tr '\0' ' ' <"/proc/$process/cmdline"; } 2>/dev/null | grep -q -- "$2 " || return 1
  echo "$process"
}

engine_process() { find_process "$PID_FILE" "--pidfile $PID_FILE"; }

stop() {
  local process
  if process=$(engine_process); then
    docker ps --all --quiet | xargs -r docker rm --force --volumes >/dev/null 2>&1 || true
    docker volume ls --quiet | xargs -r docker volume rm >/dev/null 2>&1 || true
    docker network prune --force >/dev/null 2>&1 || true
    end "$process"
  fi
  rm -f "$PID_FILE"
  stop_containerd
  remove_cgroups /sys/fs/cgroup/"$ENGINE_CGROUP" /sys/fs/cgroup/*/"$ENGINE_CGROUP"
  rmdir "$ENGINE_FOLDER/small" 2>/dev/null || true
}

end() {
  kill "$1"
  for _ in $(seq 150); do
    [ -d "/proc/$1" ] || return 0
    sleep 0.1
  done
  kill -KILL "$1"
}

environment() {
  echo "DOCKER_HOST=$DOCKER_HOST"
  echo "DOCKER_CONFIG=$DOCKER_CONFIG"
  # Otherwise the Compose files would make dockerd create the default path on this machine.
  echo "DOCKER_CONTAINERS=$DATA/containers"
}

remove() {
  stop
  rm -rf "$ENGINE_FOLDER"
}

# A test run holds its engine's lock, so an unlocked engine is abandoned.
sweep() {
  local lock number
  for lock in "$ENGINE_CACHE"/engine-*.lock; do
    [ -e "$lock" ] || continue
    number=${lock##*/engine-}
    number=${number%.lock}
    ENGINE_FOLDER=$ENGINE_CACHE/engine-$number ENGINE_CGROUP=evictd-lab-$number \
      flock --nonblock --conflict-exit-code 0 "$lock" "$0" stop
  done
}

usage() {
  sed -n '4,18p' "$0" >&2
  exit 2
}

case ${1:-} in
packages | base | images | reset | relaunch | stop | environment | remove | sweep) "$1" ;;
sudo) unpack_sudo ;;
podman) unpack_podman ;;
start) start "${2:-netns}" ;;
reboot) reboot_engine "${2:-netns}" ;;
with-containerd) with_containerd "${@:2}" ;;
inside)
  shift
  exec nsenter --net --target "$(engine_process)" "$@"
  ;;
beside)
  shift
  exec nsenter --mount --target "$(engine_process)" "$@"
  ;;
*) usage ;;
esac
