"""The memory that glibc keeps for a process's threads."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
import ctypes, threading
from evictd.system.tuning.allocator import use_single_arena

use_single_arena()
thread = threading.Thread(target=bytearray, args=(10_000,))
thread.start()
thread.join()
ctypes.CDLL(None).malloc_stats()
"""
FREEING_PROGRAM = """
import ctypes
from concurrent.futures import ThreadPoolExecutor

def allocate_and_free():
    [bytes(size) for size in range(512, 1000, 2)]

with ThreadPoolExecutor(1) as pool:
    pool.submit(int).result()
    ctypes.CDLL(None).malloc_stats()
    pool.submit(allocate_and_free).result()
    ctypes.CDLL(None).malloc_stats()
"""
ROOT = Path(__file__).parents[4]


@pytest.mark.parametrize(("environment", "arenas"), [({}, 1), ({"MALLOC_ARENA_MAX": "4"}, 2)])
def test_threads_share_one_arena_by_default(environment: dict[str, str], arenas: int) -> None:
    result = subprocess.run(
        [sys.executable, "-c", PROGRAM], env=environment, capture_output=True, text=True, check=True
    )
    assert result.stderr.count("Arena ") == arenas


def measure_retained_bytes(environment):
    """Return how much glibc still counts as used after an idle thread has freed its blocks."""
    command = [sys.executable, "-c", FREEING_PROGRAM]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    before, after = re.findall(r"Total.*\n.*\nin use bytes += +(\d+)", result.stderr)
    return int(after) - int(before)


@pytest.mark.parametrize("file", ["Dockerfile", "deploy/evictd.service", "up"])
def test_deployed_threads_keep_no_freed_blocks(file):
    (tunables,) = re.findall(r"GLIBC_TUNABLES=(\S+)", (ROOT / file).read_text())
    assert measure_retained_bytes({"GLIBC_TUNABLES": tunables}) < measure_retained_bytes({}) / 10
