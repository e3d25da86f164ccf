# shellcheck shell=sh
# Starts evictd with a new image, or returns to the old one.

# The tag keeps the old image from being reclaimed while it may still be needed.
PREVIOUS_IMAGE=evictd:previous
# Longer than the timeout of `evictd wait`, which explains what is missing.
START_SECONDS=200

read_state() { inspect '{{.State.Status}} {{.State.StartedAt}}'; }

# Fails as soon as the container exits, since the host is then unprotected. The engine may never
# end an exec in such a container, and its client can then ignore SIGTERM. The wait therefore runs
# in the background, and is killed.
wait_until_ready() {
  started=$(read_state)
  deadline=$(($(date +%s) + START_SECONDS))
  docker exec evictd evictd wait >/dev/null &
  while kill -0 $! 2>/dev/null; do
    if [ "$(read_state)" != "running ${started#* }" ] || [ "$(date +%s)" -gt "$deadline" ]; then
      kill -KILL $! 2>/dev/null || true
    fi
    sleep 1
  done
  wait $! 2>/dev/null
}

start_service() { docker compose up --detach --no-deps evictd && wait_until_ready; }

obtain_image() {
  if [ -z "$published" ]; then
    step "Building the image"
    docker build --tag "$IMAGE" "$CHECKOUT" || fail "the image could not be built"
    return
  fi
  step "Pulling $published"
  docker pull "$published" || add_note "$published could not be pulled, so its local copy was used."
  docker tag "$published" "$IMAGE" 2>/dev/null || fail "found no image $published"
}

check_configuration() {
  step "Checking the configuration"
  if [ -e "$NEEDS_INIT" ] && [ ! -e evictd-config/evictd.yaml ]; then
    run_once evictd init >"$work/output" 2>&1 || { cat "$work/output" >&2 && fail "'evictd init' failed"; }
    grep '^warning' "$work/output" || true
  fi
  rm -f "$NEEDS_INIT"
  run_once evictd config check >/dev/null ||
    fail "the new image cannot use the configuration. Messages call $directory/evictd-config /etc/evictd."
}

# Undoes a failed or interrupted run, and says whether evictd is running.
roll_back() {
  status=$?
  trap '' INT TERM HUP PIPE
  set +e
  [ -z "$is_replacing" ] || docker logs --tail 20 evictd >&2
  rm -f "evictd-config/$URLS.new"
  for file in compose.yml .env; do
    if [ -e "$work/$file" ]; then cmp -s "$work/$file" "$file" || cat "$work/$file" >"$file"; else rm -f "$file"; fi
  done
  rm -rf "$work"
  [ -z "$previous" ] || { docker tag "$PREVIOUS_IMAGE" "$IMAGE" && docker image rm "$PREVIOUS_IMAGE"; } >/dev/null
  # After a lost SSH connection, Compose would end at its first line of output.
  if [ -n "$is_replacing" ] && [ -n "$previous" ] && start_service >/dev/null 2>&1; then
    say "The upgrade failed. evictd runs with the previous image again." >&2
  elif [ -z "$is_replacing" ] && [ "$(inspect '{{.State.Status}}')" = running ]; then
    say "The running evictd was not changed." >&2
  elif [ -n "$previous" ]; then
    say "This host may be unprotected. See 'docker logs evictd'." >&2
  else
    [ -z "$is_replacing" ] || docker compose --project-directory "$directory" rm --stop --force evictd >/dev/null 2>&1
    say "evictd is not running, so this host is not protected." >&2
  fi
  exit "$status"
}

deploy() {
  work=$(mktemp -d) is_replacing='' previous=$(inspect '{{.Image}}')
  [ -n "$previous" ] || [ -e "$NEEDS_INIT" ] || previous=$(docker images --quiet "$IMAGE")
  # With the containerd image store, an image can be gone while its container still runs.
  if [ -n "$previous" ] && ! docker tag "$previous" "$PREVIOUS_IMAGE" 2>/dev/null; then
    say "warning: the running image no longer exists, so a failed start cannot be undone" >&2
    previous=''
  fi
  cp compose.yml "$work"
  [ ! -e .env ] || cp .env "$work"
  trap roll_back EXIT
  update_files
  obtain_image
  check_configuration
  [ -z "$notify" ] || save_url
  step "Starting evictd"
  is_replacing=yes
  start_service || fail "evictd did not start"
  trap - EXIT
  save_baseline "$work/shipped.yml"
  rm -rf "$work"
  [ -z "$previous" ] || docker image rm "$PREVIOUS_IMAGE" >/dev/null 2>&1 || true
  # Compose keeps a container whose image is unchanged, although its files may have been edited.
  reload_configuration
}

reload_configuration() {
  reloaded=$(evictd reload 2>&1) || fail "evictd runs, but did not accept its configuration: $reloaded"
  case $reloaded in *"needs restart"*)
    add_note "Some edited settings need 'docker restart evictd'. 'evictd reload' lists them."
    ;;
  esac
}
