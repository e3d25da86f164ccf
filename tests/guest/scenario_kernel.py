"""Checks of the guest kernel features that the other scenarios rely on."""

from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
CAP_SYS_RESOURCE = 24


def test_only_cgroup_v2_is_mounted_with_all_controllers() -> None:
    mounted = {line.split()[2] for line in Path("/proc/mounts").read_text().splitlines()}
    assert "cgroup2" in mounted
    assert "cgroup" not in mounted
    enabled = (CGROUPS / "cgroup.subtree_control").read_text().split()
    assert {"cpu", "io", "memory", "pids"} <= set(enabled)


def test_root_has_cap_sys_resource() -> None:
    """Short PSI windows need this capability, which containers and some hosts drop."""
    status = Path("/proc/self/status").read_text().splitlines()
    (effective,) = (line.split()[1] for line in status if line.startswith("CapEff:"))
    assert int(effective, 16) & 1 << CAP_SYS_RESOURCE
