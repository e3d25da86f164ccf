# shellcheck shell=sh
# Puts deploy/evictd-command.sh on the host as `evictd`, and removes it.

find_program() (unset -f evictd && command -v evictd)

is_own_command() { grep -qsxF "$(sed -n 2p "$CHECKOUT/deploy/evictd-command.sh")" "$1"; }

# Prefers a directory on the PATH. Only an earlier copy of the same script is replaced.
provide_command() {
  source=$CHECKOUT/deploy/evictd-command.sh bin=$HOME/.local/bin
  case :$PATH: in *:"$bin":*) ;; *) [ ! -w /usr/local/bin ] || bin=/usr/local/bin ;; esac
  target=$(find_program) || target=$bin/evictd
  if [ -e "$target" ] || [ -L "$target" ] && ! is_own_command "$target"; then
    add_note "$target is another program, so it was kept. Where a message says 'evictd', type
  docker exec -it evictd evictd"
  elif ! cmp -s "$source" "$target" && ! { mkdir -p "${target%/*}" && install -m 0755 "$source" "$target"; }; then
    add_note "To get the 'evictd' command, run: sudo install $source /usr/local/bin/evictd"
  elif ! find_program >/dev/null; then
    add_note "The 'evictd' command is in a directory that is not on your PATH. Run:
  export PATH=\"${target%/*}:\$PATH\""
  fi
}

# Under sudo, the copy of the installation's owner is not on the PATH.
remove_command() {
  while read -r target; do
    is_own_command "$target" || continue
    if rm -f "$target" 2>/dev/null; then
      say "Removed the command $target."
    else
      add_note "To remove the command, run: sudo rm $(quote "$target")"
    fi
  done <<END
$(say "$(find_program)" "$HOME/.local/bin/evictd" "${directory%/*}/.local/bin/evictd" /usr/local/bin/evictd | sort -u)
END
}
