"""Detection of cgroup PID limits that are below the host's limit."""

from pathlib import Path

import pytest

from evictd.interfaces.doctor.checks.host import CgroupPidLimit
from evictd.interfaces.doctor.probes import host
from evictd_schemas.sources import PidSource, Sources

LIMITS = {
    "kubepods": "1000\n",
    "kubepods/one": "50\n",
    "init.scope": "1400\n",
    "docker": "max\n",
    "large": "4194304\n",
}


@pytest.mark.parametrize("watched", [False, True])
def test_only_top_level_limits_are_reported(tmp_path: Path, *, watched: bool) -> None:
    """A top-level limit affects many workloads at once, unlike one workload's limit."""
    (tmp_path / "sys/kernel").mkdir(parents=True)
    (tmp_path / "sys/kernel/pid_max").write_text("32768\n")
    (tmp_path / "cgroup.controllers").write_text("cpu memory pids\n")
    (tmp_path / "cgroup.procs").touch()
    for group, limit in LIMITS.items():
        (tmp_path / group).mkdir()
        (tmp_path / group / "pids.max").write_text(limit)
        (tmp_path / group / "cgroup.procs").touch()
    pids = PidSource(cgroup="/kubepods" if watched else None)
    sources = Sources(proc_path=str(tmp_path), cgroup_path=str(tmp_path), pids=pids)
    limits = host.probe_cgroups(sources, tmp_path).thread_budgets
    assert limits == (CgroupPidLimit(group="/kubepods", threads=1000, watched=watched),)
