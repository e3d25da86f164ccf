"""Read the Linux capabilities of a process."""

import re
from pathlib import Path

CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH = 0, 1, 2
CAP_KILL, CAP_SETGID, CAP_SETUID, CAP_SYS_PTRACE = 5, 6, 7, 19
EFFECTIVE = re.compile(rb"^CapEff:\s*([0-9a-f]{1,16})$", re.MULTILINE)


def read_capabilities(process: Path | None) -> int | None:
    """Return the effective set of a `/proc/PID` directory as a bit mask; None if it is unknown."""
    try:
        found = None if process is None else EFFECTIVE.search((process / "status").read_bytes())
    except OSError:
        return None
    return None if found is None else int(found[1], 16)
