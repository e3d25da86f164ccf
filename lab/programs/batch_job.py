"""A service that idles until a file orders a job: batch_job.py NAME

The file is `/faults/NAME`, and holds a key of `JOBS` and a number. It is removed when the job
starts, unless a third word says that the job repeats after every start.
"""

import mmap
import os
import random
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path

MIB = 1 << 20
PERIOD_SECONDS = 0.1
STEP_MIB = 5
"""50 MiB/s."""
ARCHIVE = Path("/data/archive")
held: list[bytes] = []


def grow(mib: int) -> None:
    began = time.monotonic()
    for step in range(mib // STEP_MIB):
        time.sleep(max(0, began + step * PERIOD_SECONDS - time.monotonic()))
        held.append(b"x" * (STEP_MIB * MIB))


def release(_: int) -> None:
    held.clear()


def read_sequentially(passes: int) -> None:
    for _ in range(passes):
        with ARCHIVE.open("rb") as file:
            while file.read(MIB):
                pass


def read_randomly(mib: int) -> None:
    with ARCHIVE.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as pages:
        while True:
            pages.read_byte()
            pages.seek(random.randrange(mib * MIB))  # noqa: S311 - not a secret


def spin(processes: int) -> None:
    for _ in range(processes):
        if os.fork() == 0:
            while True:
                pass


JOBS: dict[str, Callable[[int], None]] = {
    job.__name__: job for job in (grow, release, read_sequentially, read_randomly, spin)
}


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    order = Path("/faults", sys.argv[1])
    while True:
        while not order.exists():
            time.sleep(PERIOD_SECONDS)
        job, number, *repeats = order.read_text().split()
        if not repeats:
            order.unlink()
        JOBS[job](int(number))
        if repeats:
            signal.pause()


if __name__ == "__main__":
    main()
