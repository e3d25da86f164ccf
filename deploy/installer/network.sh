# shellcheck shell=sh
# Chooses between the host's network and published ports. Only a new installation gets a choice.

# Succeeds if the engine's host network may not be the machine's.
needs_published_ports() {
  docker info --format '{{.OperatingSystem}} {{.SecurityOptions}}' | grep -Eq 'Docker Desktop|rootless'
}

print_with_ports() {
  while IFS= read -r line; do
    case $line in
    "    network_mode: "*) say '    ports: ["127.0.0.1:18880:18880", "127.0.0.1:18830:18830"]' ;;
    "    environment: "*)
      say '    environment:' \
        '      EVICTD_SINGLE_CONTAINER: "true"' \
        '      EVICTD_BROKER: owned:0.0.0.0:18830' \
        "      EVICTD_GATEWAY: '{listen: \"0.0.0.0:18880\", published: \"127.0.0.1:18880\"}'"
      ;;
    *) say "$line" ;;
    esac
  done <"$SHIPPED"
}

# An override file that was prepared beforehand may already choose the network or the ports.
print_first_compose_file() {
  if needs_published_ports &&
    ! grep -Eqs 'network_mode|ports|EVICTD_(PORT|BROKER|GATEWAY)' ./*compose.override.y*ml; then
    print_with_ports
  else
    cat "$SHIPPED"
  fi
}

print_upgraded_compose_file() {
  if grep -qs '^    ports:' "$BASELINE"; then print_with_ports; else cat "$SHIPPED"; fi
}

check_network() {
  if [ "$(inspect '{{.HostConfig.NetworkMode}}')" = host ] && needs_published_ports; then
    add_note "evictd stays on the engine's host network, where this machine may not reach the dashboard
or the broker. To publish their ports, see \"On a Compose network\" in $MANUAL."
  fi
}
