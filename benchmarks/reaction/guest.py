"""Measure reaction times on cgroup v2: `python -m benchmarks.reaction.guest SCENARIO`, as root.

Boots the QEMU test guest, which runs `guest_scenario`. Emulation slows computation but not
earlyoom's poll interval, so the comparison with earlyoom understates evictd's speed.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

from lab.guest.boot import PLAIN_INIT, SYSTEMD_INIT, Boot
from lab.guest.qemu import Guest
from lab.paths import ROOT

SCENARIO = "benchmarks/reaction/guest_scenario.py"
PYTEST_ARGUMENTS = ("-s", "--timeout=0", "--disable-warnings", "-Wdefault")
INITS = {"systemd": SYSTEMD_INIT, "thrashing": PLAIN_INIT}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenario", choices=INITS)
    name = parser.parse_args().scenario
    earlyoom = shutil.which("earlyoom") or sys.exit("run `apt-get install earlyoom` first")
    boot = Boot(
        name=name,
        init=INITS[name],
        memory_mib=768,
        scenarios=(f"{SCENARIO}::test_{name}",),
        seconds_max=1500,
        extra_paths=(ROOT / "benchmarks", Path(earlyoom)),
    )
    with tempfile.TemporaryDirectory() as directory:
        result = Guest(boot, (*PYTEST_ARGUMENTS, *boot.scenarios), Path(directory)).wait()
    print(result.console)
    sys.exit(not any(scenario.passed for scenario in result.scenarios.values()))


if __name__ == "__main__":
    main()
