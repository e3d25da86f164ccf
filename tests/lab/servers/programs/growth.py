"""Allocate 60 MiB/s, up to more than the lab leaves available."""

import time
from pathlib import Path

STEP_MIB, STEP_SECONDS, STEPS = 6, 0.1, 170


def grow() -> None:
    held = []
    for _ in range(STEPS):
        held.append(b"x" * (STEP_MIB << 20))
        time.sleep(STEP_SECONDS)


def run_job(name: str) -> None:
    """Create the file `NAME.done`. The job `grow` runs away, but only in its first attempt."""
    if name == "grow" and not Path("attempted").exists():
        Path("attempted").touch()
        grow()
    Path(f"{name}.done").touch()
