"""The Event message. The package `events` defines its `data` for each reason."""

from typing import Any

from msgspec import Struct

from evictd_schemas.common import Timestamp


class Event(Struct, frozen=True, kw_only=True):
    """A CloudEvents 1.0 JSON object.

    An event can be repeated after a crash, so consumers should deduplicate by `id`.
    """

    id: str
    source: str
    type: str
    time: Timestamp
    data: dict[str, Any]
    subject: str | None = None
    sequence: int = 0
    datacontenttype: str = "application/json"
    specversion: str = "1.0"
