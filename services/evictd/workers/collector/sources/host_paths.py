"""Find out which monitored file system a host path is on, without touching any other mount.

Any other mount may be a network share, on which even a `stat` can hang. Symbolic links are
therefore resolved one at a time, and the mount table is checked before each step.
"""

import os
from collections.abc import Collection, Mapping
from pathlib import Path

from msgspec import Struct

from evictd.core.signals.data_disks import list_mount_points
from evictd.system.mounts import Mount, find_mount, find_mount_point

SYMLINKS_MAX = 40
"""The kernel's limit on symbolic links in one path."""


class Location(Struct, frozen=True, kw_only=True):
    """A directory or file on a monitored file system.

    `path` is resolved and lies below the host's root. `inner_path` starts at the root of the file
    system and ends with a slash, so it is the same through every bind mount.
    """

    path: Path
    file_system: str
    inner_path: str

    def contains(self, other: Location) -> bool:
        """Return whether `other` is this directory or lies below it."""
        return self.file_system == other.file_system and other.inner_path.startswith(
            self.inner_path
        )


class HostPaths:
    """The host's paths at one time. `root` is where its `/` is mounted.

    `devices` maps each monitored file system, such as nodefs, to its device. One device goes by the
    first of its names. The `idle` ones must not be walked, because their disks may be asleep.
    """

    def __init__(
        self,
        root: Path,
        mounts: Mapping[str, Mount],
        devices: Mapping[str, str],
        idle: Collection[str] = (),
    ) -> None:
        self.idle = idle
        self.root = root
        self.mounts = mounts
        self.devices = devices
        self.file_systems = {device: name for name, device in reversed(list(devices.items()))}
        self._locations: dict[str, Location | None] = {}
        self._paths: dict[str, Path | None] = {}
        self._data_disks = [str(root / point[1:]) for point in sorted(list_mount_points(devices))]

    def locate(self, source: str) -> Location | None:
        """Return where a host path leads, or None if that is not monitored. Blocking."""
        if source not in self._locations:
            self._locations[source] = self._locate(source)
        return self._locations[source]

    def is_unmonitored(self, source: str) -> bool:
        """Return whether a host path is known to be on another file system. Blocking."""
        if not self.mounts or self.locate(source) is not None:
            return False
        path = self.resolve(source)
        return path is None or not self.may_touch(path) or os.path.exists(path)  # noqa: PTH110 - this one never raises

    def may_touch(self, path: Path | str) -> bool:
        """Return whether a resolved path is on a monitored file system, or on that of the root."""
        device = self._find_device(path)
        return device in self.file_systems or device == self._find_device(self.root)

    def list_nested_disks(self, source: str) -> list[str]:
        """Return what to append to a host path to reach each data disk below it. Blocking."""
        if not self._data_disks or (path := self.resolve(source)) is None:
            return []
        parent = str(path).rstrip("/")
        below = (point for point in self._data_disks if point.startswith(f"{parent}/"))
        return [point.removeprefix(parent) for point in below if point != "/"]

    def find_host_mount_point(self, file_system: str) -> str | None:
        """Return the shortest host path at which a monitored file system is mounted, if visible."""
        root = f"{self.root}".rstrip("/")
        points = (
            point.removeprefix(root) or "/"
            for point, mount in self.mounts.items()
            if mount.device == self.devices[file_system] and f"{point}/".startswith(f"{root}/")
        )
        return min(filter(str.isprintable, points), key=len, default=None)

    def _locate(self, source: str) -> Location | None:
        path = self.resolve(source)
        point = None if path is None else find_mount_point(self.mounts, path)
        if path is None or point is None or self.mounts[point].device not in self.file_systems:
            return None
        mount = self.mounts[point]
        inner_path = mount.root.rstrip("/") + str(path).removeprefix(point.rstrip("/"))
        return Location(
            path=path,
            file_system=self.file_systems[mount.device],
            inner_path=f"{inner_path.rstrip('/')}/",
        )

    def resolve(self, source: str) -> Path | None:
        """Follow a host path's symbolic links without leaving the host's root directory.

        Returns None for a link loop. Links on an unmonitored mount are not read. Blocking.
        """
        if source not in self._paths:
            self._paths[source] = self._resolve(source)
        return self._paths[source]

    def _resolve(self, source: str) -> Path | None:
        root = str(self.root).rstrip("/")
        path = root
        remaining = source.split("/")
        links = 0
        is_checked = False

        while remaining:
            # At the start and after each jump, stop if the rest leads to a mount that could hang.
            if not is_checked:
                target = os.path.normpath("/".join((path, *filter(None, remaining))) or "/")
                if links > SYMLINKS_MAX:
                    return None
                if not self.may_touch(target):
                    return Path(target)
                is_checked = True

            name = remaining.pop(0)
            if name == "..":
                path = path if path == root else path.rpartition("/")[0]
                is_checked = False
            elif name not in ("", "."):
                try:
                    link = os.readlink(f"{path}/{name}")  # noqa: PTH115 - much faster on strings
                except OSError, ValueError:  # not a link; the walk reports any other error
                    path = f"{path}/{name}"
                    continue
                path = root if link.startswith("/") else path
                remaining = [*link.split("/"), *remaining]
                links = links + 1
                is_checked = False
        return Path(path or "/")

    def _find_device(self, path: Path | str) -> str:
        mount = find_mount(self.mounts, path)
        return "" if mount is None else mount.device
