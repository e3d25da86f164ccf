"""Build and decode hand-written messages."""

import json
from datetime import UTC, datetime
from typing import Any

from evictd.messages.validation.decoding import Decoded, decode

NOW = datetime(2026, 1, 1, tzinfo=UTC)


def read(message_type: type, document: Any) -> Decoded:
    return decode(message_type, json.dumps(document).encode(), "demo-7", NOW)


def with_pod(**fields: Any) -> dict[str, Any]:
    return {"signals": {}, "pods": [{"namespace": "shop", "name": "web", **fields}]}


def report(**fields: Any) -> dict[str, Any]:
    return {"evictionUid": "a", **fields}
