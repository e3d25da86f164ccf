"""The number of glibc's heaps in a process with threads."""

import subprocess
import sys

import pytest

PROGRAM = """
import ctypes, threading
from evictd.infra.allocator import use_single_arena

use_single_arena()
thread = threading.Thread(target=bytearray, args=(10_000,))
thread.start()
thread.join()
ctypes.CDLL(None).malloc_stats()
"""


@pytest.mark.parametrize(("environment", "arenas"), [({}, 1), ({"MALLOC_ARENA_MAX": "4"}, 2)])
def test_threads_share_one_arena_by_default(environment: dict[str, str], arenas: int) -> None:
    result = subprocess.run(
        [sys.executable, "-c", PROGRAM], env=environment, capture_output=True, text=True, check=True
    )
    assert result.stderr.count("Arena ") == arenas
