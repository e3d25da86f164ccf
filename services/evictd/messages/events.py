"""Put the typed data of `evictd_schemas.events` into an `Event`."""

from datetime import datetime
from functools import cache
from typing import Any, get_origin
from uuid import NAMESPACE_URL, uuid5

import msgspec

from evictd.core import structs
from evictd.core.effects import Emit
from evictd_schemas import Event, topics
from evictd_schemas.events.definition import DEFINITIONS, EventData, IfSet


def emit(
    data: EventData,
    *,
    node: str,
    worker: topics.Role,
    time: datetime,
    about: str,
    transition: str,
    subject: str | None = None,
) -> Emit:
    """Build an event with a deterministic ID, so that a repeat after a crash can be deduplicated.

    `about` is the object's UID, or a node's name. `transition` identifies this occurrence of the
    reason for that object: a UID, revision or timestamp that is the same on a repeat.
    """
    source = f"{topics.ROOT}/{node}/{worker}"
    reason = data.reason
    event = Event(
        id=str(uuid5(NAMESPACE_URL, f"{source}|{about}|{reason}|{transition}")),
        source=source,
        type=f"evictd.{reason}.v1",
        time=time,
        subject=subject,
        data=encode_data(data),
    )
    return Emit(topic=topics.EVENT.at(node, worker=worker.value, reason=reason), event=event)


def encode_data(data: EventData) -> dict[str, Any]:
    """Return the `data` of an `Event`."""
    payload = {"reason": data.reason, **msgspec.to_builtins(data)}
    for name, key, default in _list_optional_fields(type(data)):
        if getattr(data, name) == default:
            del payload[key]
    absent = data.inapplicable_keys
    return {
        key: list(value) if isinstance(value, tuple) else value
        for key, value in payload.items()
        if key not in absent
    }


@cache
def prepare_definitions() -> None:
    """Inspect all classes now. The first use of each would delay an eviction by about 0.5 ms."""
    for definition in DEFINITIONS.values():
        msgspec.convert(encode_data(definition()), definition)


@cache
def _list_optional_fields(definition: type[EventData]) -> tuple[tuple[str, str, object], ...]:
    """Return the name, the key and the default of each field that is marked with `IfSet`."""
    return tuple(
        (field.name, field.encode_name, field.default)
        for field in structs.fields(definition)
        if get_origin(field.type) is IfSet
    )
