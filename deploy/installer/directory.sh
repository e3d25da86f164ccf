# shellcheck shell=sh
# Finds the engine and the installation's directory, and refuses what ./install must not touch.

# The shipped Compose file as of the last run. A compose.yml that differs from it has been edited.
BASELINE=.compose.shipped.yml
# Exists until a new directory has been through `init`.
NEEDS_INIT=.needs-init

find_engine() {
  docker compose version >/dev/null 2>&1 ||
    fail "found no 'docker compose'; install Docker Engine with its Compose plugin"
  docker version >/dev/null ||
    fail "cannot use the Docker engine; start it, or run this as a user with access, such as root"
  endpoint=${DOCKER_HOST:-$(docker context inspect --format '{{.Endpoints.docker.Host}}')}
  case $endpoint in
  unix://*) ;;
  *) fail "docker uses a remote engine; run this on the host that evictd should protect" ;;
  esac
  # These belong to some other project. The directory's .env file can still set them.
  unset COMPOSE_FILE COMPOSE_PROJECT_NAME COMPOSE_ENV_FILES COMPOSE_PROFILES COMPOSE_REMOVE_ORPHANS
}

# The container's own directory is preferred, because sudo changes the home directory.
find_directory() {
  directory=$(compose_label working_dir)
  case $directory in */evictd-host) return ;; esac
  [ ! "$directory" -ef "$HOME/evictd-host" ] || return 0
  ! has_container || fail "the container 'evictd' was not started from a directory \
named evictd-host, so it is left alone. Manage it by hand, as $MANUAL describes. To replace it, \
copy its evictd-config directory into $HOME/evictd-host, remove the container, and run this again."
  directory=$HOME/evictd-host
}

refuse_second_evictd() {
  advice="A host must run only one evictd, so run this again after"
  if systemctl is-active --quiet evictd 2>/dev/null; then
    fail "the systemd service 'evictd' is running. $advice 'systemctl disable --now evictd'."
  fi
  other=$(docker ps --no-trunc --format '{{.Names}} {{.Command}}' |
    sed -nE '/^evictd /d; s/^([^ ]+) .*evictd (up|run responder)[ "].*/\1/p' | head -n 1)
  [ -n "$other" ] || return 0
  project=$(docker inspect --format '{{index .Config.Labels "com.docker.compose.project"}}' "$other")
  remedy="'docker stop $other'"
  [ -z "$project" ] || remedy="'docker compose -p $project down'. To keep its history, see \
\"Move from a Compose stack\" in $MANUAL"
  fail "evictd already runs in the container '$other'. $advice $remedy."
}

# Gives a new file to the directory's owner, who must still be able to use it after a run under sudo.
create_file() {
  [ ! -e "$1" ] || return 0
  touch "$1"
  # shellcheck disable=SC2012 # stat has other options on macOS
  [ "$(id -u)" != 0 ] || chown -h "$(ls -nd . | awk '{ print $3 ":" $4 }')" "$1"
}

# An earlier run under sudo may have left a baseline that only root can write to.
save_baseline() { # FILE
  [ -w "$BASELINE" ] || rm -f "$BASELINE"
  create_file "$BASELINE"
  cat "$1" >"$BASELINE"
}

enter_directory() {
  mkdir -p "$directory/evictd-config" 2>/dev/null && [ -w "$directory" ] ||
    fail "cannot write to $directory; run this as its owner, or with sudo"
  cd "$directory"
  [ ! -e compose.yml ] || return 0
  for file in compose.yaml docker-compose.y*ml; do
    [ ! -e "$file" ] || fail "rename $directory/$file to compose.yml, and run this again"
  done
  ! has_container || fail "the container 'evictd' exists, but $directory/compose.yml is missing. \
Restore that file, or remove the container, and run this again."
  touch "$NEEDS_INIT"
  content=$(print_first_compose_file)
  create_file compose.yml
  say "$content" >compose.yml
  save_baseline compose.yml
}

# Recreating the container must not drop an option with which the operator started it.
check_project() {
  docker compose config --quiet || fail "correct the Compose files in $directory, and run this again"
  [ "$(docker compose config | sed -n '/^  evictd:/,/^ \{0,2\}[^ ]/s/^    image: //p')" = "$IMAGE" ] ||
    fail "$directory/compose.yml names another image. Set 'image: $IMAGE' for the service \
'evictd', and choose a published image with --image."
  has_container || return 0
  advice="Move that into compose.yml or .env in $directory, run 'docker compose up -d evictd' there, \
and run this again."
  docker compose ps --all --quiet evictd | grep -q "$(inspect '{{.Id}}')" ||
    fail "the container 'evictd' was started with another project name. $advice"
  if ! grep -qs '^COMPOSE_FILE=' .env && compose_label config_files | tr , '\n' |
    grep -Evq '(^|/)(docker-)?compose(\.override)?\.ya?ml$'; then
    fail "the container 'evictd' was started with a further Compose file. $advice"
  fi
}

set_host_path() { # VARIABLE DEFAULT ACTUAL
  written=$(sed -nE "s/^ *(export +)?$1 *= *['\"]?([^'\"#]*[^'\"# ]).*/\\2/p" .env 2>/dev/null | tail -n 1)
  if [ -z "$written" ] && [ "$3" != "$2" ]; then
    create_file .env
    [ -z "$(tail -c 1 .env 2>/dev/null)" ] || echo >>.env
    say "$1='$3'" >>.env
  elif [ -n "$written" ] && [ ! "$written" -ef "$3" ] && [ "$written" != "$3" ]; then
    add_note "The engine uses $3, but .env sets $1 to $written. If that is outdated, remove the line."
  fi
}

update_files() {
  print_upgraded_compose_file >"$work/shipped.yml"
  if cmp -s compose.yml "$BASELINE"; then
    cat "$work/shipped.yml" >compose.yml
  elif ! cmp -s compose.yml "$work/shipped.yml" && ! cmp -s "$BASELINE" "$work/shipped.yml"; then
    add_note "Your compose.yml was kept, because it differs from the shipped one. Compare them:
  ${sudo}diff $directory/compose.yml $directory/$BASELINE"
  fi
  # Docker Desktop's socket is outside its virtual machine, in which the default paths are right.
  case $(docker info --format '{{.OperatingSystem}}') in *"Docker Desktop"*) return ;; esac
  set_host_path DOCKER_SOCKET /var/run/docker.sock "${DOCKER_SOCKET:-${endpoint#unix://}}"
  set_host_path DOCKER_CONTAINERS /var/lib/docker/containers \
    "${DOCKER_CONTAINERS:-$(docker info --format '{{.DockerRootDir}}')/containers}"
}
