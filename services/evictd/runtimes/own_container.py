"""Identify the container that this process runs in."""

from collections.abc import Mapping
from pathlib import Path

from evictd.core.workloads.identity import FULL_ID
from evictd.runtimes.cgroup.mounts import try_read_text
from evictd.system.mounts import parse_mountinfo
from evictd.system.procfs import parse_cgroups

OWN_MOUNTS = ("/etc/hostname", "/etc/hosts", "/etc/resolv.conf")
"""Files that engines bind-mount into a container from a directory named after its ID."""


def read_own_container_id(own_process: Path) -> str | None:
    """Apply `parse_own_container_id` to this process's directory in `/proc`. Blocks."""
    names = ("mountinfo", "cgroup")
    return parse_own_container_id({name: try_read_text(own_process / name) or "" for name in names})


def parse_own_container_id(files: Mapping[str, str]) -> str | None:
    """Return the ID of the container this process runs in, or None outside a container.

    `files` maps `mountinfo` and `cgroup` to their contents in `/proc/self`. Only the mounts in
    `OWN_MOUNTS` are considered, because the host's mount table mentions every container.
    """
    for mount in parse_mountinfo(files.get("mountinfo")):
        if mount.point in OWN_MOUNTS and (match := FULL_ID.search(mount.root)):
            return match.group()
    for path in parse_cgroups(files.get("cgroup")).values():
        if match := FULL_ID.search(path.rpartition("/")[2]):
            return match.group()
    return None
