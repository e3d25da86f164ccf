"""What is known about a kill by the kernel's OOM killer."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import OneOf, PodReference, Timestamp


class OomKill(Struct, frozen=True, kw_only=True, rename="camel"):
    """The kernel has killed processes of one workload or host process."""

    pod: PodReference | None
    """The victim, or None if it is unknown."""
    time: Timestamp
    """Roughly when it happened."""
    message: str = ""
    """What happened, in words."""
    killed: int = 1
    """The number of processes."""
    likely: bool = False
    """`pod` is inferred, not counted."""
    ended: bool = False
    """The victim has ended. Otherwise it survived the loss of these processes."""
    limit: Annotated[str, OneOf("Limit")] = "unknown"
    limit_bytes: int | None = None
    """The victim's own memory limit, if that was the one reached."""
    times: int = 1
    """How often this has happened to that name, without a day's pause."""
    listed: bool = False
    """The victim is a service that is opted in or protected."""
    runtime: str = ""
    """As in its pod. Empty unless it is `listed`."""
    runtime_id: str = ""
    """As in its pod. Empty unless it is `listed`."""
    runtime_name: str = ""
    """As in its pod. Empty unless it is `listed`."""
