"""Generate a JSON Schema for each message, and an AsyncAPI 3.0 document for all topics.

The output is for clients in other languages. `evictd schema export schemas` writes it, and a test
verifies that the checked-in files are current. No worker imports this package.

`definitions` turns the Structs into schemas, with the descriptions that `docstrings` reads from
their source. `inputs` adds the rules for the messages that people write, and `asyncapi_document`
adds the topics.
"""

from collections.abc import Iterator

import msgspec

from evictd_schemas.export.asyncapi_document import asyncapi
from evictd_schemas.export.definitions import Schema, build_definitions, refer_to, select_reachable
from evictd_schemas.export.inputs import HAND_WRITTEN_OBSERVATION, add_input_rules
from evictd_schemas.pod_manifest import PodObject
from evictd_schemas.topics import TOPICS

__all__ = ["asyncapi", "documents", "json_schema", "message_definitions"]

DIALECT = "https://json-schema.org/draft/2020-12/schema"


def documents() -> Iterator[tuple[str, str]]:
    """Yield the path (relative to `schemas/`) and text of each generated file."""
    definitions = message_definitions()
    for name in (*(topic.message.__name__ for topic in TOPICS), HAND_WRITTEN_OBSERVATION):
        encoded = msgspec.json.encode(_build_document(name, definitions), order="sorted")
        yield f"json/{name}.schema.json", msgspec.json.format(encoded, indent=2).decode() + "\n"
    yield "asyncapi.yaml", msgspec.yaml.encode(asyncapi(definitions)).decode()


def message_definitions() -> dict[str, Schema]:
    """Return the schema of every message and of every type within one, by name."""
    definitions = build_definitions([*(topic.message for topic in TOPICS), PodObject])
    add_input_rules(definitions)
    return definitions


def json_schema(struct: type) -> Schema:
    """Return the self-contained JSON Schema of a Struct that is no message, such as a file."""
    return _build_document(struct.__name__, build_definitions([struct]))


def _build_document(name: str, definitions: dict[str, Schema]) -> Schema:
    reachable = select_reachable(definitions, name)
    return {"$schema": DIALECT, "title": name, **refer_to(name), "$defs": reachable}
