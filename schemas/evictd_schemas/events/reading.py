"""Read the typed data of an event that any client may have published."""

import msgspec

from evictd_schemas.cloud_event import Event
from evictd_schemas.events.definition import EventData, UnknownEvent, find_definition


def read_data(event: Event) -> EventData:
    """Return an event's typed data. A missing or malformed field has its default."""
    reason = event.data.get("reason")
    definition = find_definition(reason) if isinstance(reason, str) else UnknownEvent
    try:
        return msgspec.convert(event.data, definition)
    except msgspec.ValidationError:
        valid = {
            key: event.data[key]
            for key in definition.__struct_encode_fields__
            if key in event.data and _is_valid(definition, key, event.data[key])
        }
        return msgspec.convert(valid, definition)


def _is_valid(definition: type[EventData], key: str, value: object) -> bool:
    try:
        msgspec.convert({key: value}, definition)
    except msgspec.ValidationError:
        return False
    return True
