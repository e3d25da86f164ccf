"""Recognize the cgroups that belong to a container engine or a service manager."""

import os
import re
from pathlib import Path

from evictd.runtimes.cgroup import mounts
from evictd.runtimes.cgroup.mounts import is_directory

OWNER_PATTERNS = (
    ("docker", r"docker(-.*)?|buildkit.*|moby"),
    ("podman", r"podman.*|libpod.*|conmon.*"),
    ("containerd", r"containerd.*|cri-containerd.*|nerdctl.*|.*:cri-containerd:.*"),
    ("kubelet", r"kubepods.*|kubelet.*|crio.*|k3s.*|besteffort|burstable"),
    ("machined", r"machine(\.slice)?|lxc.*|libvirt.*|qemu.*|garden|ecs"),
    ("systemd", r"(system|user|init)(-.*)?\.(slice|scope)|user@.*|systemd.*"),
)
"""Container and service managers, each with a pattern for the names of its cgroups."""
UNIT_SUFFIXES = (".service", ".scope", ".slice", ".mount", ".socket", ".swap")
DEPTH_MAX = 4
"""Levels below a cgroup to search for a manager's cgroup. Engines do not nest deeper."""
_OWNED_NAME = re.compile("|".join(f"(?P<{owner}>{names})" for owner, names in OWNER_PATTERNS))


def find_owner(path: str, *, systemd_booted: bool) -> str | None:
    """Return the container or service manager that owns a cgroup path, or None."""
    for name in path.strip("/").split("/"):
        if systemd_booted and name.endswith(UNIT_SUFFIXES):
            return "systemd"
        if match := _OWNED_NAME.fullmatch(name):
            return match.lastgroup
    return None


def find_nested_owner(directory: Path, *, systemd_booted: bool) -> str | None:
    """Return the container or service manager that owns a descendant cgroup, or None."""
    level = [directory]
    for _ in range(DEPTH_MAX):
        level = [parent / name for parent in level for name in list_children(parent)]
        for child in level:
            if (owner := find_owner(child.name, systemd_booted=systemd_booted)) is not None:
                return owner
    return None


def list_children(directory: Path) -> list[str]:
    """Return the direct child cgroups' names, or an empty list if the directory is missing."""
    if mounts.is_leaf(directory):
        return []
    try:
        with os.scandir(directory) as entries:
            return sorted(entry.name for entry in entries if entry.is_dir())
    except OSError:
        return []


def is_systemd_booted(run_path: Path) -> bool:
    """Return whether systemd manages this host, using the same check as `sd_booted`."""
    return is_directory(run_path / "systemd" / "system")
