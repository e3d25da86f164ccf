# shellcheck shell=sh
# Implements --notify. The URL is a secret, so it passes only through shell builtins and pipes.

URLS=notifications.yaml

read_url() {
  if [ -t 0 ]; then
    trap 'stty echo' EXIT
    stty -echo
    printf 'Notification URL, such as ntfys://ntfy.example.com/TOPIC (not shown): ' >&2
  fi
  read -r url || true
  if [ -t 0 ]; then stty echo && echo >&2; fi
  trap - EXIT
  url=$(printf '%s' "$url" | tr -d '\r')
  case $url in
  ?*://?*) ;;
  *) fail "--notify read no URL; enter one such as ntfys://HOST/TOPIC, or pipe it in" 2 ;;
  esac
}

has_urls() { "$@" config show 2>/dev/null | grep -q '^notifications\.urls.*://'; }

has_url_file() { docker compose config | grep -q "EVICTD_NOTIFICATIONS_FILE: /etc/evictd/$URLS\$"; }

# Compose reads only one override file, and none if .env lists the files.
can_add_override() {
  for override in compose.override.y*ml docker-compose.override.y*ml; do
    [ ! -e "$override" ] || return 1
  done
  ! grep -Eqs '^ *(export +)?COMPOSE_FILE *=' .env
}

# Saves the URL only after a test message has reached it.
save_url() {
  step "Sending a test notification"
  file=evictd-config/$URLS
  if [ -s "$file" ]; then
    [ -r "$file" ] && [ -w "$file" ] || fail "you may not change $directory/$file; run this with sudo"
    [ "$(grep -c '' "$file") $(grep -c "^  - '.*'\$" "$file")" = "2 1" ] ||
      fail "$directory/$file has been edited. Add the URL to it, and run 'evictd reload'."
  fi
  if ! has_url_file && has_urls run_once evictd; then
    fail "notifications.urls is already set. Add the URL there, and run 'evictd reload'."
  fi
  (umask 077 && create_file "$file.new" && printf "urls:\n  - '%s'\n" "$(printf '%s' "$url" | sed "s/'/''/g")" >"$file.new")
  run_once --env "EVICTD_NOTIFICATIONS_FILE=/etc/evictd/$URLS.new" evictd notify test ||
    fail "the test notification failed, so the URL was not saved. Check it, and run this again."
  setting="environment: {EVICTD_NOTIFICATIONS_FILE: /etc/evictd/$URLS}"
  # An existing file keeps its owner and mode.
  if [ -s "$file" ]; then cat "$file.new" >"$file"; else mv -f "$file.new" "$file"; fi
  rm -f "$file.new"
  if ! has_url_file && can_add_override; then
    create_file compose.override.yml
    say "services:" "  evictd:" "    $setting" >compose.override.yml
  fi
  has_url_file || fail "your Compose files in $directory were not changed. Add '$setting' to the \
service 'evictd', and run this again."
}
