#!/bin/sh
# Entry point of the Compose service `cli`, whose working directory is the checkout.
set -eu

# These files appear on the first `docker compose up`. Commands such as `config check` work before.
[ -e "${EVICTD_NODE_FILE:-}" ] || unset EVICTD_NODE_FILE
[ -e "${EVICTD_BROKERPASSWORD_FILE:-}" ] || unset EVICTD_BROKERPASSWORD_FILE

# Commands that create files run as the owner of the checkout, who can then read and delete them.
# They keep CAP_DAC_OVERRIDE to read the operator's password.
case "$(id -u) ${1:-}" in
"0 init" | "0 fleet" | "0 record" | "0 schema" | "0 client-config")
  exec setpriv --reuid "$(stat -c %u .)" --regid "$(stat -c %g .)" --keep-groups \
    --inh-caps +dac_override --ambient-caps +dac_override evictd "$@"
  ;;
esac
exec evictd "$@"
