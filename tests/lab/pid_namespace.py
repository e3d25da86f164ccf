"""Fixtures for the scenarios that `test_last_resort.py` runs in a private PID namespace."""

import os
from pathlib import Path
from uuid import uuid4

import pytest

from lab.cgroups import make_capped_cgroup


@pytest.fixture
def host():
    """A cgroup of 1Gi that stands for the host."""
    assert os.getppid() == 1, "run this file through tests/lab/evictions/test_last_resort.py"
    assert os.getpid() == 2, "run this file through tests/lab/evictions/test_last_resort.py"
    cgroup = make_capped_cgroup(f"evictd-test-{uuid4().hex[:8]}")
    try:
        yield cgroup
    finally:
        cgroup.remove()


def score_of(pid):
    return int(Path(f"/proc/{pid}/oom_score_adj").read_text())
