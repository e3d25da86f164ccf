# shellcheck shell=sh
# Installs evictd's dependencies on Debian and Ubuntu. POSIX sh, sourced by ./up and ./test.

log() { printf '%s\n' "$*" >&2; }

die() { # MESSAGE; also prints `alternative`, if the script has set it
  log "evictd: $1"
  [ -z "${alternative:-}" ] || log "evictd: $alternative"
  exit 1
}

# Installs packages if run as root; otherwise prints the command for root to run and exits.
# RUNLEVEL=1 (for init scripts) and the mask (for systemd) keep the system's broker from starting.
packages() { # NAME...
  command -v apt-get >/dev/null || die "missing: $* (and there is no apt-get to install it)"
  line="apt-get install -y --no-install-recommends $*"
  [ "$(id -u)" -eq 0 ] || die "missing: $*; as root: $line"
  log "+ apt-get update && RUNLEVEL=1 $line"
  masked=
  if [ -d /run/systemd/system ] && ! systemctl cat mosquitto.service >/dev/null 2>&1; then
    systemctl mask --runtime --quiet mosquitto.service && masked=1
    trap unmask EXIT
  fi
  apt-get -qq update >&2 || die "apt-get update failed"
  RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive \
    apt-get -qq install -y --no-install-recommends "$@" >&2 </dev/null ||
    die "$line failed"
  unmask
}

unmask() {
  [ -z "${masked:-}" ] || systemctl unmask --runtime --quiet mosquitto.service
  masked=
}

has() { # COMMAND; also searches the sbin directories
  PATH="$PATH:/usr/sbin:/sbin" command -v "$1" >/dev/null 2>&1
}

mosquitto_here() {
  missing=
  has mosquitto || missing=mosquitto
  has mosquitto_pub || missing="$missing mosquitto-clients"
  # shellcheck disable=SC2086 # split into package names
  [ -z "$missing" ] || packages $missing
}

is_supported_python() { # INTERPRETER
  "$1" -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null
}

# Sets `python` to the first interpreter that is supported.
find_python() {
  for python in "${PYTHON:-python3}" python3.15; do
    is_supported_python "$python" && return
  done
  return 1
}

ensure_python() {
  find_python || die "Python 3.15 or later was not found. Set PYTHON to its path, or install it:
  sudo apt-get install pipx
  sudo UV_PYTHON_BIN_DIR=/usr/local/bin pipx run uv python install --install-dir /opt/python 3.15"
  # Each interpreter has its own package, such as python3-venv or python3.15-venv.
  if ! "$python" -c 'import ensurepip, venv' 2>/dev/null; then
    packages "$(basename "$python")-venv"
  fi
}

# Creates or updates .venv unless it matches pyproject.toml and constraints.txt. The checksum is
# written last, so an interrupted installation is repeated.
virtual_environment() { # [dev]
  mark=".venv/made-${1:-use}"
  wanted=$(cat pyproject.toml constraints.txt | cksum)
  if [ -x .venv/bin/python ] && [ "$(cat "$mark" 2>/dev/null)" = "$wanted" ]; then
    return
  fi
  [ -w . ] || die "$(pwd) cannot be written to; evictd keeps its environment in .venv there"
  ensure_python
  if ! { is_supported_python .venv/bin/python && .venv/bin/python -c 'import pip' 2>/dev/null; }; then
    log "+ $python -m venv --clear .venv"
    "$python" -m venv --clear .venv || die "the virtual environment could not be created"
  fi
  log "+ .venv/bin/pip install --constraint constraints.txt --editable ."
  pip_install --editable . || die "the Python packages could not be installed"
  if [ "${1:-}" = dev ]; then
    log "+ .venv/bin/pip install --constraint constraints.txt --group dev"
    # Most of the tools' modules are never imported, so they are not compiled in advance.
    pip_install --no-compile --group dev || die "the test tools could not be installed"
  fi
  printf '%s\n' "$wanted" >"$mark"
}

pip_install() { # ARGUMENT...
  .venv/bin/python -m pip install --quiet --root-user-action=ignore \
    --disable-pip-version-check --no-input --constraint constraints.txt "$@" >&2
}
