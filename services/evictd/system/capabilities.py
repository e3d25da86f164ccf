"""Read the Linux capabilities of a process."""

from pathlib import Path

from evictd.system.procfs import ProcessStatus

CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH = 0, 1, 2
CAP_KILL, CAP_SETGID, CAP_SETUID, CAP_SYS_PTRACE = 5, 6, 7, 19


def read_capabilities(process: Path | None) -> int | None:
    """Return the effective set of a `/proc/PID` directory as a bit mask; None if it is unknown."""
    try:
        text = None if process is None else (process / "status").read_text(errors="replace")
    except OSError:
        return None
    return ProcessStatus(text).get_mask("CapEff")
