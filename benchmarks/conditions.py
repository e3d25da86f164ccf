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
def start_frequently(launcher: Launcher) -> Iterator[None]:
    """Keep replacing one workload with a new one."""
    finished = threading.Event()

    def replace_until_finished() -> None:
        start_seconds = time.monotonic()
        for number in itertools.count(1):
            launcher.start(name := f"job-{number}")
            finished.wait(start_seconds + number * START_INTERVAL_SECONDS - time.monotonic())
            launcher.remove(name)
            if finished.is_set():
                return

    with ThreadPoolExecutor(1) as thread:
        replacing = thread.submit(replace_until_finished)
        try:
            yield
        finally:
            finished.set()
        replacing.result()


ORDINARY = "ordinary"
CONDITIONS: Mapping[str, Callable[[Launcher], AbstractContextManager[object]]] = {
    ORDINARY: nullcontext,
    "full-disk": fill_disk,
    "starts": start_frequently,
}
