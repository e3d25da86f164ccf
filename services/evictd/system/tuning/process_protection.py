"""Keep this process alive and in memory while the host thrashes, as far as it is permitted."""

import asyncio
import ctypes
import gc
import mmap
import os
import resource
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import structlog

from evictd.system.concurrency import in_thread
from evictd.system.kernel_values import read_kernel_integer
from evictd.system.logs import is_startup_quiet

NAME_FILE = Path("/proc/self/comm")
OOM_SCORE_FILE = Path("/proc/self/oom_score_adj")
OOM_SCORE_ADJ = -900
"""Lower than Docker's -500, but not -1000, which would make a leaking evictd unkillable."""
NICE = -10
"""Gives evictd about nine times the CPU share of an ordinary process in the same cgroup."""
ATTEMPT_DELAYS_SECONDS = (1, 3, 10)
"""Delays before each attempt to lock memory. Under Compose, oom-guard permits it after start-up."""
MCL_CURRENT, MCL_FUTURE, MCL_ONFAULT = 1, 2, 4

log = structlog.get_logger()


@contextmanager
def protect_process(*, warns_of_locking: bool = True) -> Iterator[None]:
    """Set the CPU priority and OOM score and lock memory, in a background task."""
    task = asyncio.create_task(_protect(warns_of_locking=warns_of_locking))
    try:
        yield
    finally:
        task.cancel()


def name_process() -> None:
    """Name the process `evictd`, even if it was started as `python -m evictd`.

    That name exempts it from the `lastResort` setting, which lets evictd stop host processes.
    """
    with suppress(OSError):
        NAME_FILE.write_text("evictd")


def lower_oom_score() -> bool:
    """Lower `oom_score_adj` unless it is already negative. Return whether it is negative now."""
    with suppress(OSError):
        if read_kernel_integer(OOM_SCORE_FILE) >= 0:
            OOM_SCORE_FILE.write_text(str(OOM_SCORE_ADJ))
        return True
    return False


def raise_cpu_priority() -> None:
    """Set `NICE` if permitted, unless the operator chose a value. Linux keeps one per thread."""
    with suppress(OSError):
        if os.getpriority(os.PRIO_PROCESS, 0) == 0:
            for thread in Path("/proc/self/task").iterdir():
                with suppress(ProcessLookupError):
                    os.setpriority(os.PRIO_PROCESS, int(thread.name), NICE)


def lock_memory() -> None:
    """Lock pages once they are used, so that unused stacks and library code take no memory.

    Raises `OSError` if RLIMIT_MEMLOCK applies to this process, however high it is: after reaching
    it, the process could neither allocate memory nor start a thread.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    # Release start-up garbage first, because glibc cannot trim locked pages.
    gc.collect()
    if hasattr(libc, "malloc_trim"):
        libc.malloc_trim(0)
    limit, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    with ExitStack() as stack:
        # RLIM_INFINITY is -1 before Python 3.15, and larger than any address space since.
        if 0 < limit < sys.maxsize:
            # With this much address space reserved, only a process exempt from the limit succeeds.
            stack.enter_context(mmap.mmap(-1, limit, flags=mmap.MAP_PRIVATE, prot=0))
        if libc.mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


async def _protect(*, warns_of_locking: bool = True) -> None:
    await in_thread(lower_oom_score)
    for seconds in ATTEMPT_DELAYS_SECONDS:
        await asyncio.sleep(seconds)
        await in_thread(raise_cpu_priority)
        with suppress(OSError):
            await in_thread(lock_memory)
            break
    else:
        report = log.warning if warns_of_locking else log.debug
        report(
            "cannot lock memory, so evictions may be slow while the host thrashes",
            remedy="grant CAP_IPC_LOCK or an unlimited RLIMIT_MEMLOCK",
        )
    if not await in_thread(lower_oom_score) and not is_startup_quiet():
        log.warning(
            "cannot lower oom_score_adj, so the kernel may kill evictd before a workload",
            remedy="grant CAP_SYS_RESOURCE, or start evictd with a negative score",
        )
