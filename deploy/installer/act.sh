# shellcheck shell=sh
# Implements --act. If evictd does not confirm the new mode, the file is changed back.

undo_act_mode() {
  docker exec evictd sh -c 'cd /etc/evictd && cat /tmp/before-act.yaml 1<>evictd.yaml &&
    truncate --reference /tmp/before-act.yaml evictd.yaml && evictd reload' >/dev/null 2>&1 ||
    say "The file could not be changed back. Check it, and run 'evictd reload'." >&2
}

enable_evictions() {
  has_container || fail "evictd is not installed; run ./install first"
  evictd wait >/dev/null || case $? in
  3) fail "the configuration is invalid, so the mode was not changed; correct it, and run this again" ;;
  *) fail "evictd is not ready, so the mode was not changed; see 'docker logs evictd'" ;;
  esac
  evictd config check 2>/dev/null | grep -q '^In act mode:' ||
    fail "the mode was not changed. Run ./install to upgrade evictd and check its configuration."
  docker exec evictd test -e /etc/evictd/evictd.yaml ||
    fail "no workloads are listed, so the mode was not changed; run 'evictd init' first"
  docker exec evictd cp /etc/evictd/evictd.yaml /tmp/before-act.yaml
  trap undo_act_mode EXIT
  # The container has write access regardless of the owner of the file.
  run_script set_act_mode.py /etc/evictd/evictd.yaml ||
    fail "cannot edit $directory/evictd-config/evictd.yaml. Set 'mode: act' by hand, and run 'evictd reload'."
  evictd config check -o json 2>/dev/null | grep -q '"mode": "act"' ||
    fail "the mode was not changed. Set it by hand, where 'evictd config show --origin' says it is set."
  reload_configuration
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    case $(evictd wait) in
    *" in mode act"*) trap - EXIT && return ;;
    *"until a workload is opted in"*)
      fail "evictd may stop no running workload, so the mode was not changed. Run 'evictd init \
--update', review $directory/evictd-config/evictd.yaml, and run this again."
      ;;
    esac
    sleep 1
  done
  fail "evictd did not confirm act mode, so it was undone; see 'evictd status'"
}
