"""Memory locking on a real kernel, with and without CAP_IPC_LOCK."""

import subprocess
import sys

import pytest

PROGRAM = """
import contextlib, mmap
from evictd.system.tuning.process_protection import lock_memory
with contextlib.suppress(OSError):
    lock_memory()
used, unused = b"x" * (32 << 20), mmap.mmap(-1, 256 << 20)
print(open("/proc/self/smaps_rollup").read().split("Locked:")[1].split()[0])
"""


@pytest.mark.parametrize(
    ("capability", "locked_mib"), [("+ipc_lock", range(32, 128)), ("-ipc_lock", [0])]
)
def test_only_used_pages_are_locked_and_allocations_succeed(capability, locked_mib):
    limits = ("prlimit", "--memlock=65536", "setpriv", f"--bounding-set={capability}")
    locked_kib = int(subprocess.check_output([*limits, sys.executable, "-c", PROGRAM]))
    assert locked_kib >> 10 in locked_mib
