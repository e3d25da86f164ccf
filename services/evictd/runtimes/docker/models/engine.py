"""The engine's own description, its events and its timestamps."""

import re
from datetime import UTC, datetime
from typing import Any

from msgspec import Struct, field

NANOSECONDS = re.compile(r"(\.\d{6})\d+")
"""Matches fractional seconds beyond the microsecond precision of `datetime`."""


class EngineInfo(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /info`.

    `memory_limit` is False if cgroup memory accounting is disabled. Only Podman reports
    `buildah_version` and `rootless`.
    """

    name: str = ""
    cgroup_driver: str = "cgroupfs"
    memory_limit: bool = True
    mem_total: int = 0
    rootless: bool = False
    buildah_version: str = ""
    cgroup_version: str = ""
    docker_root_dir: str = ""
    driver: str = ""
    driver_status: tuple[tuple[str, ...], ...] | None = None

    @property
    def has_containerd_images(self) -> bool:
        """Whether the engine uses the containerd image store."""
        return any(
            "io.containerd.snapshotter" in row[-1] for row in self.driver_status or () if row
        )

    @property
    def has_digests_for_all(self) -> bool:
        """Whether the engine also assigns repository digests to locally built images."""
        return self.is_podman or self.has_containerd_images

    @property
    def is_podman(self) -> bool:
        """Whether the engine is Podman."""
        return bool(self.buildah_version)

    @property
    def shares_groups(self) -> bool:
        """Whether all containers share one cgroup, and so have no statistics of their own.

        Rootless Podman on cgroup v1 reports the combined usage for each container.
        """
        return self.rootless and self.cgroup_version == "1"


class EventActor(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The container or image that an event refers to."""

    id: str = field(default="", name="ID")
    attributes: dict[str, Any] | None = None

    @property
    def image(self) -> str:
        """The image name that the container was created with."""
        return str((self.attributes or {}).get("image", ""))

    @property
    def name(self) -> str:
        """The name of the container or image."""
        return str((self.attributes or {}).get("name", ""))

    @property
    def exit_code(self) -> str:
        """The exit code in a `die` event."""
        return str((self.attributes or {}).get("exitCode", ""))


class EngineEvent(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of `GET /events`. Events within the same second may arrive in any order."""

    type: str = ""
    action: str = ""
    actor: EventActor = EventActor()
    time_nano: int = field(default=0, name="timeNano")

    @property
    def container_id(self) -> str:
        """The container that has changed, or has joined or left a network."""
        joined = (self.actor.attributes or {}).get("container") if self.type == "network" else None
        return str(joined or self.actor.id)


def parse_timestamp(text: str) -> datetime | None:
    """Parse an engine timestamp with up to nanosecond precision. None if unset or invalid."""
    try:
        parsed = datetime.fromisoformat(NANOSECONDS.sub(r"\1", text))
    except ValueError:
        return None
    if parsed.year <= 1:  # Go's zero time means unset
        return None
    return parsed if parsed.tzinfo is not None else parsed.replace(tzinfo=UTC)
