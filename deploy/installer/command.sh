# shellcheck shell=sh
# Puts deploy/evictd-command.sh on the host as `evictd`.

find_program() (unset -f evictd && command -v evictd)

# Prefers a directory on the PATH. Only an earlier copy of the same script is replaced.
provide_command() {
  source=$CHECKOUT/deploy/evictd-command.sh bin=$HOME/.local/bin
  case :$PATH: in *:"$bin":*) ;; *) [ ! -w /usr/local/bin ] || bin=/usr/local/bin ;; esac
  target=$(find_program) || target=$bin/evictd
  if [ -e "$target" ] || [ -L "$target" ] && ! grep -qsxF "$(sed -n 2p "$source")" "$target"; then
    add_note "$target is another program, so it was kept. Where a message says 'evictd', type
  docker exec -it evictd evictd"
  elif ! cmp -s "$source" "$target" && ! install -D -m 0755 "$source" "$target"; then
    add_note "To get the 'evictd' command, run: sudo install $source /usr/local/bin/evictd"
  elif ! find_program >/dev/null; then
    add_note "The 'evictd' command is in a directory that is not on your PATH. Run:
  export PATH=\"${target%/*}:\$PATH\""
  fi
}
