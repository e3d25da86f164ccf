#!/bin/sh
# install.sh DIRECTORY: installs Home Assistant (about 1.3 GB) unless it is already there.
# Needs micromamba and a C compiler.
set -eu
directory=$1
[ ! -e "$directory/installed" ] || exit 0

micromamba create --quiet --yes --prefix "$directory" --channel conda-forge python=3.13 uv
install() { "$directory/bin/uv" pip install --quiet --python "$directory/bin/python" "$@"; }
install homeassistant==2026.2.3

# The test runs without a network, so install what Home Assistant would fetch when it first starts.
package=$directory/lib/python3.13/site-packages/homeassistant
"$directory/bin/python" - "$package" >"$directory/requirements.txt" <<'END'
import json, pathlib, sys
from homeassistant.const import Platform

components = [*Platform, "analytics", "backup", "frontend", "hassio", "mqtt", "recorder", "stream"]
for name in components:
    manifest = json.loads(pathlib.Path(sys.argv[1], "components", name, "manifest.json").read_text())
    components += set(manifest.get("dependencies", ())).difference(components)
    print(*manifest.get("requirements", ()), sep="\n")
END
install --constraint "$package/package_constraints.txt" --requirement "$directory/requirements.txt"
touch "$directory/installed"
