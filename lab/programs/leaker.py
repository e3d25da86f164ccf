"""Programs that exhaust a host's memory: `leaker.py PROGRAM MIB_PER_SECOND`.

    single    one process that grows
    server    30 forked children that grow, and are replaced when they die
    compile   8 children that grow; it fails if one of them dies, as `make` does
    jobs      like `compile`, but each child lives for 4 s and is larger than the one before

The rate is that of all processes together. Growth ends at `TOTAL_MIB_MAX`. Each program exits on
SIGTERM, and waits until the file `START_FILE` exists if that variable is set. Only the standard
library is imported.
"""

import mmap
import os
import signal
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

MIB = 1 << 20
BLOCKS_PER_MIB = 4
CONTENT = b"x" * (MIB // BLOCKS_PER_MIB)
TOTAL_MIB_MAX = 900
"""More than any test leaves available, and less than its protected service."""
SERVER_PROCESSES = 30
BUILD_PROCESSES = 8
JOB_SECONDS = 4
JOB_GROWTH_SECONDS = 1


def grow(mebibytes: float, mib_per_second: float, lifetime_seconds: float = 3600) -> None:
    """Allocate steadily, then hold the memory. A stall is not made up for with a burst."""
    end = time.monotonic() + lifetime_seconds
    blocks = []
    for _ in range(round(mebibytes * BLOCKS_PER_MIB)):
        due = time.monotonic() + 1 / BLOCKS_PER_MIB / mib_per_second
        blocks.append(mmap.mmap(-1, len(CONTENT), flags=mmap.MAP_PRIVATE))
        blocks[-1].write(CONTENT)
        time.sleep(max(0.0, due - time.monotonic()))
    time.sleep(max(0.0, end - time.monotonic()))


def fork(work: Callable[[], None]) -> None:
    if os.fork() == 0:
        work()
        os._exit(0)


def wait_for_success() -> None:
    """Wait for a child, and exit if it failed."""
    pid, status = os.wait()
    if status:
        sys.exit(f"process {pid} ended with status {os.waitstatus_to_exitcode(status)}")


def run_single(mib_per_second: float) -> None:
    grow(TOTAL_MIB_MAX, mib_per_second)


def run_server(mib_per_second: float) -> None:
    serve = partial(grow, TOTAL_MIB_MAX / SERVER_PROCESSES, mib_per_second / SERVER_PROCESSES)
    for _ in range(SERVER_PROCESSES):
        fork(serve)
    while True:
        os.wait()
        fork(serve)


def run_compile(mib_per_second: float) -> None:
    for _ in range(BUILD_PROCESSES):
        fork(partial(grow, TOTAL_MIB_MAX / BUILD_PROCESSES, mib_per_second / BUILD_PROCESSES))
    for _ in range(BUILD_PROCESSES):
        wait_for_success()


def run_jobs(mib_per_second: float) -> None:
    began = time.monotonic()

    def start_job() -> None:
        total = (time.monotonic() - began + JOB_SECONDS / 2) * mib_per_second
        size = min(total, TOTAL_MIB_MAX) / BUILD_PROCESSES
        fork(partial(grow, size, size / JOB_GROWTH_SECONDS, JOB_SECONDS))

    for _ in range(BUILD_PROCESSES):
        start_job()
        time.sleep(JOB_SECONDS / BUILD_PROCESSES)
    while True:
        wait_for_success()
        start_job()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(128 + signal.SIGTERM))
    while not Path(os.environ.get("START_FILE", "/")).exists():
        time.sleep(0.2)
    if "START_FILE" in os.environ:
        Path(os.environ.pop("START_FILE")).unlink()  # so that a restored instance stays idle
    programs = {
        "single": run_single,
        "server": run_server,
        "compile": run_compile,
        "jobs": run_jobs,
    }
    programs[sys.argv[1]](float(sys.argv[2]))
