# shellcheck shell=bash
# Shell functions shared by engine.sh, podman.sh, guest.sh and .ci/run.

export DEBIAN_FRONTEND=noninteractive
# The Python of evictd's image, which Debian stable does not have.
PYTHON_VERSION=3.15

# Another process may hold apt's lock: wait for it instead of failing.
apt_get() { apt-get -qq -o DPkg::Lock::Timeout=300 "$@"; }

# Serializes cache preparation between concurrent test runs.
lock_cache() { # CACHE
  mkdir -p "$1"
  exec 9>"$1/preparation.lock"
  flock 9
}

# Installs the listed packages that are missing.
install_missing() { # LOG PACKAGE...
  local log=$1 package missing=()
  shift
  for package; do
    dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
  done
  ((${#missing[@]})) || return 0
  apt_get update
  # RUNLEVEL=1 keeps packages from starting their services.
  RUNLEVEL=1 apt_get install -y --no-install-recommends "${missing[@]}" >"$log"
}

# Installs conda-forge's Python in a directory that will be an image's /opt/python.
fetch_python() { # DIRECTORY
  rm -rf "$1"
  micromamba create --yes --quiet --always-copy --override-channels --channel=conda-forge \
    --prefix "$1" --relocate-prefix /opt/python "python=$PYTHON_VERSION" pip >&2
  rm -rf "$1"/{conda-meta,include,share}
}

# Retries a command every 0.1 s until it succeeds, at most TRIES times.
retry() { # TRIES COMMAND...
  local tries=$1
  shift
  for _ in $(seq "$tries"); do
    if "$@" >/dev/null 2>&1; then return 0; fi
    sleep 0.1
  done
  return 1
}

# Removes cgroups after killing their processes, such as containers left by a killed engine.
remove_cgroups() { # FOLDER...
  local directory
  for directory; do
    [ -d "$directory" ] || continue
    for _ in $(seq 100); do
      # shellcheck disable=SC2038 # xargs reads PIDs, not file names
      find "$directory" -name cgroup.procs -exec cat {} + 2>/dev/null | xargs -r kill -KILL 2>/dev/null || true
      find "$directory" -depth -type d -exec rmdir {} + 2>/dev/null || true
      [ -d "$directory" ] || break
      sleep 0.1
    done
  done
}
