# shellcheck shell=sh
# Implements --uninstall. Everything is removed by name, so the current directory does not matter.

quote() { printf "'%s'" "$(say "$1" | sed "s/'/'\\\\''/g")"; }

# Names the other containers that were signaled or killed since a Unix time.
list_stops_since() {
  docker events --since "$1" --until "$(($(date +%s) + 1))" --filter event=kill --filter event=die \
    --format '{{.Action}} {{.Actor.Attributes.name}} {{index .Actor.Attributes "exitCode"}}' |
    awk '$2 != "evictd" && ($1 == "kill" || $3 == 137) && !seen[$2]++ { printf " %s", $2 }'
}

# Leaves the container as it was found.
undo_uninstall() {
  if [ "$found_state" = exited ]; then docker stop evictd; else docker start evictd; fi >/dev/null 2>&1 ||
    say "This host may be unprotected. See 'docker logs evictd'." >&2
}

# Only a running evictd knows which restores are still wanted. It can run with an invalid file (3).
remove_container() {
  step "Starting the workloads that evictd would have restored"
  found_state=$(inspect '{{.State.Status}}')
  trap undo_uninstall EXIT
  { docker start evictd >/dev/null && wait_until_ready; } || [ $? = 3 ] ||
    fail "evictd is not ready, so nothing was removed. To go on without it, start the stopped \
workloads that 'evictd status' lists, run 'docker rm --force evictd', and run this again."
  run_script finish_restores.py || fail "nothing was removed. Resolve the above, and run this again."
  step "Removing evictd"
  # evictd keeps evicting between the script's last check and its own stop.
  checked=$(($(date +%s) - 1))
  docker stop evictd >/dev/null
  stops=$(list_stops_since "$checked")
  [ -z "$stops" ] || fail "evictd or the kernel may just have stopped$stops, so nothing was removed. Run this again."
  docker rm evictd >/dev/null
  trap - EXIT
  say "Removed the container 'evictd'."
}

remove_images() {
  for image in "$PREVIOUS_IMAGE" "$IMAGE"; do
    id=$(docker images --quiet "$image")
    [ -n "$id" ] || continue
    if ! docker image rm "$image" >/dev/null; then
      add_note "The image is still there. Once no container uses it, run: ${sudo}docker image rm $image"
    elif names=$(docker image inspect --format '{{range .RepoTags}} {{.}}{{end}}' "$id" 2>/dev/null) &&
      [ -n "$names" ]; then
      say "Removed the name $image. To delete the image under its other names, run: ${sudo}docker image rm$names"
    else
      say "Removed the image $image."
    fi
  done
}

uninstall() {
  volume=$(inspect '{{range .Mounts}}{{if eq .Destination "/var/lib/evictd"}}{{.Name}}{{end}}{{end}}')
  if has_container; then
    remove_container
  elif [ -e "$directory/compose.yml" ]; then
    say "The container 'evictd' is already gone, so no workload was started. 'docker ps --all' lists the stopped ones."
    volume=$(docker volume ls --quiet | grep -x evictd-state || true)
  else
    fail "found neither the container 'evictd' nor $directory/compose.yml, so nothing was removed"
  fi
  remove_images
  remove_command
  say "" "This host is no longer protected. The settings and the history were kept, and ./install uses them again." \
    "To delete them, run:"
  [ -z "$volume" ] || say "  ${sudo}docker volume rm $volume"
  [ -w "$directory" ] || sudo='sudo '
  say "  ${sudo}rm -rf $(quote "$directory")"
  [ -z "$notes" ] || fail "not everything could be removed.$notes"
}
