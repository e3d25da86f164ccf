"""Keep the C allocator from fragmenting memory in a process that runs for months.

glibc also keeps about 240 KiB of freed blocks per thread, which takes hours to fill. That cache can
only be disabled before the process starts, so the image, the unit and `up` set `GLIBC_TUNABLES`.
"""

import ctypes
import os

M_ARENA_MAX = -8
"""The parameter's number in glibc's `malloc.h`."""


def use_single_arena() -> None:
    """Make all threads allocate from one heap, unless `MALLOC_ARENA_MAX` is set.

    Call this before starting any thread. glibc gives threads up to eight heaps per core, and each
    grows to its own peak as short-lived threads take turns in it. Python's threads rarely allocate
    in parallel, so they gain nothing from that.
    """
    libc = ctypes.CDLL(None)
    if hasattr(libc, "mallopt") and "MALLOC_ARENA_MAX" not in os.environ:
        libc.mallopt(M_ARENA_MAX, 1)
