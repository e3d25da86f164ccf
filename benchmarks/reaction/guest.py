"""Measure reaction times on cgroup v2: `python -m benchmarks.reaction.guest SCENARIO`, as root.

Boots the QEMU test guest, which runs `guest_scenario`. Emulation slows computation but not
earlyoom's poll interval, so the comparison with earlyoom understates evictd's speed.
"""

import argparse
import shutil
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

from tests.guest.boots import PLAIN, PROJECT, SYSTEMD
from tests.guest.qemu import Guest

SCENARIO = "benchmarks/reaction/guest_scenario.py"
PYTEST_ARGUMENTS = ("-s", "--timeout=0", "--disable-warnings", "-Wdefault")
BOOTS = {"systemd": SYSTEMD, "thrashing": PLAIN}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenario", choices=BOOTS)
    name = parser.parse_args().scenario
    earlyoom = shutil.which("earlyoom") or sys.exit("run `apt-get install earlyoom` first")
    boot = replace(
        BOOTS[name], memory_mib=768, extra_paths=(PROJECT / "benchmarks", Path(earlyoom))
    )
    with tempfile.TemporaryDirectory() as directory:
        result = Guest(
            boot, (*PYTEST_ARGUMENTS, f"{SCENARIO}::test_{name}"), Path(directory)
        ).wait()
    print(result.console)
    sys.exit(not any(scenario.passed for scenario in result.scenarios.values()))


if __name__ == "__main__":
    main()
