"""The conditions under which the idle cost is measured. None of them calls for an eviction."""

import itertools
import os
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path

from benchmarks.workloads import Launcher

DISK = Path("/var/lib")
"""Where the Compose files measure nodefs."""
FREE_FRACTION = 0.105
"""Just above the default threshold."""
START_INTERVAL_SECONDS = 5.0


def mount_disk() -> None:
    """Give the sandbox a disk of 100Gi. Its image is sparse, and stays so when the disk fills."""
    image = Path(tempfile.mkdtemp(), "disk")
    subprocess.check_output(["mkfs.ext4", "-q", "-m0", "-O^has_journal", image, "100G"])
    subprocess.run(["mount", "-o", "loop,noinit_itable", image, DISK], check=True)


@contextmanager
def fill_disk(_launcher: Launcher) -> Iterator[None]:
    total, _, free = shutil.disk_usage(DISK)
    with tempfile.NamedTemporaryFile(dir=DISK) as ballast:
        os.posix_fallocate(ballast.fileno(), 0, free - int(FREE_FRACTION * total))
        yield


@contextmanager
def start_frequently(launcher: Launcher, running_max: int | None = None) -> Iterator[None]:
    """Keep starting workloads. With `running_max`, each new one replaces the oldest."""
    finished = threading.Event()
    running: list[str] = []

    def start_until_finished() -> None:
        start_seconds = time.monotonic()
        for number in itertools.count(1):
            if len(running) == running_max:
                launcher.remove(running.pop(0))
            running.append(f"job-{number}")
            launcher.start(running[-1])
            if finished.wait(start_seconds + number * START_INTERVAL_SECONDS - time.monotonic()):
                return

    with ThreadPoolExecutor(1) as thread:
        starting = thread.submit(start_until_finished)
        try:
            yield
        finally:
            finished.set()
        starting.result()
    for name in running:
        launcher.remove(name)


ORDINARY = "ordinary"
CONDITIONS: Mapping[str, Callable[[Launcher], AbstractContextManager[object]]] = {
    ORDINARY: nullcontext,
    "full-disk": fill_disk,
    "starts": start_frequently,
    "replacements": partial(start_frequently, running_max=1),
}
