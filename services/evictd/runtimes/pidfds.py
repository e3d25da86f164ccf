"""Open and signal process file descriptors, which a reused PID cannot redirect.

A Python built against old kernel headers, such as conda-forge's, lacks these functions although
the running kernel has the system calls.
"""

import ctypes
import os
import signal

PIDFD_SEND_SIGNAL, PIDFD_OPEN = 424, 434
"""System call numbers, which are the same on x86, ARM, POWER, s390 and RISC-V."""


def open_pidfd(pid: int) -> int:
    """Return a descriptor for the process. Raises `OSError`."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _call(PIDFD_OPEN, pid, 0)


def signal_pidfd(descriptor: int, number: int) -> None:
    """Send a signal to the process. Raises `OSError`."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(descriptor, number)
    else:
        _call(PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)


def _call(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
