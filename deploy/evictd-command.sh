#!/bin/sh
# Runs a command of evictd in its single container. ./install replaces a file that has this line.
set -eu

fail() {
  echo "evictd: $1" >&2
  exit 5
}

format='{{.State.Status}} {{index .Config.Labels "com.docker.compose.project.working_dir"}}'
if ! found=$(docker container inspect --format "$format" evictd 2>/dev/null); then
  docker version >/dev/null || fail "cannot use the Docker engine; start it, or use sudo"
  fail "the container 'evictd' does not exist, so this host is not protected; run ./install in the checkout"
fi
status=${found%% *} directory=${found#* }

case ${1:-} in
up | run) fail "evictd runs in its container; start that with 'docker start evictd'" ;;
esac

# A terminal passes Ctrl-C on, but merges the two outputs. Standard input is passed on only when
# the command reads it, so that the rest of a script or a loop keeps its input.
interactive=false terminal=false
if [ -t 0 ] && [ -t 1 ] && [ -t 2 ]; then interactive=true terminal=true; fi
for argument in "$@"; do
  case $argument in
  - | /dev/stdin | *=- | *=/dev/stdin) interactive=true ;;
  "$directory"/evictd-config/*) argument=/etc/evictd${argument#"$directory"/evictd-config} ;;
  esac
  shift
  set -- "$@" "$argument"
done

[ "$status" != running ] || exec docker exec --interactive=$interactive --tty=$terminal evictd evictd "$@"

echo "warning: the container 'evictd' is $status, so this host is not protected; see 'docker logs evictd'" >&2
cd "$directory"
unset COMPOSE_FILE COMPOSE_PROJECT_NAME COMPOSE_ENV_FILES COMPOSE_PROFILES COMPOSE_REMOVE_ORPHANS
$interactive || exec </dev/null
set -- --rm --no-deps --label evictd.role=command evictd "${@:-status}"
$terminal || set -- -T "$@"
exec docker compose run "$@"
