"""The Event message. The package `events` defines its `data` for each reason."""

from typing import Any

from msgspec import Struct

from evictd_schemas.common import Timestamp


class Event(Struct, frozen=True, kw_only=True):
    """A CloudEvents 1.0 JSON object."""

    id: str
    """An event that is repeated after a crash keeps its ID, so consumers should deduplicate by it.
    """
    source: str
    """The publisher, as `evictd/v1/{node}/{worker}`."""
    type: str
    """`evictd.{reason}.v1`, with the reason that `data` and the topic also have."""
    time: Timestamp
    """When it happened, on the publisher's clock."""
    data: dict[str, Any]
    """The details, whose fields depend on `reason`."""
    subject: str | None = None
    """The workload that it concerns, as `namespace/name`, or None if it concerns no single one."""
    sequence: int = 0
    """Rises by one with each event of a source, and jumps when that restarts."""
    datacontenttype: str = "application/json"
    """The format of `data`, which is always JSON."""
    specversion: str = "1.0"
    """The version of CloudEvents, not of evictd."""
