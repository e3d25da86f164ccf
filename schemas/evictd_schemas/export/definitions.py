"""Build the JSON Schema *definition* of each Struct and enum.

msgspec derives the types. This module adds what decoding does not need: descriptions, the values of
`OneOf` fields, the data of each event, and the fields that are required despite a default.
"""

from collections.abc import Iterable, Iterator
from enum import StrEnum
from importlib import import_module
from pkgutil import iter_modules
from typing import Any, get_args, get_origin, get_type_hints

import msgspec
from msgspec import Struct
from msgspec.structs import FieldInfo, fields

from evictd_schemas import Event, GrowthForecast, OomKill, SuspectedLeak, events, values
from evictd_schemas.common import OneOf
from evictd_schemas.disk import DiskGrowth
from evictd_schemas.events.definition import DEFINITIONS, EventData, IfSet
from evictd_schemas.eviction import ResponderStatus
from evictd_schemas.export.docstrings import describe_attribute, describe_class
from evictd_schemas.pressure import ThresholdStatus
from evictd_schemas.relief import Beneficiary, StuckWorkload

type Schema = dict[str, Any]

REFERENCE_PREFIX = "#/$defs/"
ENUMS = {
    name: value
    for module in iter_modules(values.__path__)
    for name, value in vars(import_module(f"{values.__name__}.{module.name}")).items()
    if isinstance(value, type) and issubclass(value, StrEnum)
}
REQUIRED = {
    "EvictionRequest": ("spec",),
    "EvictionRequestSpec": ("target", "requester", "intent"),
    "Target": ("pod",),
    "PodTarget": ("name", "uid"),
    "DeclaredResponder": ("name", "priority"),
    "Condition": ("type", "status"),
    "TargetResponder": ("name", "state"),
    "RequesterStatus": ("name", "intent"),
    "Evicted": ("pod",),
}
"""Fields that are never missing, null or empty. Their Structs have a default only so that decoding
succeeds, and validation can report all errors at once.
"""
COPIED_FIELDS: dict[type, type[Struct]] = {
    events.evictions.RequesterWithdrew: events.evictions.EvictionResult,
    events.evictions.RespondersOmitted: events.evictions.EvictionResult,
    events.evictions.ResponderEvent: events.evictions.EvictionResult,
    events.evictions.ProcessEvicted: events.evictions.EvictionResult,
    events.evictions.ResponderTransition: ResponderStatus,
    events.kernel.SystemOOM: OomKill,
    events.pressure.EvictionDidNotHelp: Beneficiary,
    events.pressure.GrowingWorkload: DiskGrowth,
    events.pressure.ThresholdReading: ThresholdStatus,
    events.warnings.DiskFilling: GrowthForecast,
    events.warnings.LeakSuspected: SuspectedLeak,
    events.warnings.StuckAtLimit: StuckWorkload,
}
"""For a Struct that repeats fields of another, the one that describes them and lists their values.
"""


def refer_to(name: str) -> Schema:
    return {"$ref": REFERENCE_PREFIX + name}


def walk(schema: object) -> Iterator[Schema]:
    """Yield every object within a schema, including itself."""
    if isinstance(schema, dict):
        yield schema
        schema = list(schema.values())
    if isinstance(schema, list):
        for part in schema:
            yield from walk(part)


def select_reachable(definitions: dict[str, Schema], *names: str) -> dict[str, Schema]:
    """Return the named definitions, and those that they refer to directly or indirectly."""
    reachable: dict[str, Schema] = {}
    pending = list(names)
    while pending:
        name = pending.pop()
        if name not in reachable:
            reachable[name] = definitions[name]
            references = (part["$ref"] for part in walk(definitions[name]) if "$ref" in part)
            pending += (reference.removeprefix(REFERENCE_PREFIX) for reference in references)
    return reachable


def build_definitions(structs: Iterable[type]) -> dict[str, Schema]:
    """Return the definitions of these Structs and of all types within them, by name."""
    roots = list(structs)
    if Event in roots:
        roots += DEFINITIONS.values()
    _, definitions = msgspec.json.schema_components(roots)

    for cls in _list_classes(roots):
        if issubclass(cls, StrEnum):
            definitions[cls.__name__] = _define_enum(cls)
        elif issubclass(cls, Struct):
            _complete_struct(cls, definitions[cls.__name__])

    if Event in roots:
        data = definitions["Event"]["properties"]["data"]
        data["oneOf"] = [refer_to(reason) for reason in sorted(DEFINITIONS)]
        del data["type"]
    for part in walk(definitions):
        if "prefixItems" in part:
            # `maxItems` says the same, and AsyncAPI's dialect would take this to forbid every item.
            del part["items"]
    return dict(sorted(definitions.items()))


def _list_classes(roots: Iterable[type]) -> set[type]:
    """Return the Structs and enums that these types consist of, including themselves."""
    found: set[type] = set()
    pending = list(roots)
    while pending:
        cls = pending.pop()
        if cls in found:
            continue
        found.add(cls)
        if issubclass(cls, Struct):
            for annotation in get_type_hints(cls, include_extras=True).values():
                pending += _find_classes(annotation)
    return found


def _find_classes(annotation: object) -> Iterator[type]:
    if isinstance(annotation, OneOf):
        yield ENUMS[annotation]
    elif isinstance(annotation, type) and issubclass(annotation, Struct | StrEnum):
        yield annotation
    for argument in get_args(annotation):
        yield from _find_classes(argument)


def _define_enum(enum: type[StrEnum]) -> Schema:
    notes = (
        f"- `{member}`: {text}"
        for member in enum
        if (text := describe_attribute(enum, member.name))
    )
    return {
        "title": enum.__name__,
        "description": "\n\n".join(filter(None, (describe_class(enum), "\n".join(notes)))),
        "type": "string",
        "enum": [member.value for member in enum],
    }


def _complete_struct(cls: type[Struct], definition: Schema) -> None:
    if description := describe_class(cls):
        definition["description"] = description

    always_set = REQUIRED.get(cls.__name__, ())
    required = definition.setdefault("required", [])
    required += always_set
    properties = definition["properties"]
    for field in fields(cls):
        key = field.encode_name
        if key in always_set:
            properties[key] = _forbid_absence(properties[key])
        properties[key] = _complete_property(cls, field, properties[key])

    if issubclass(cls, EventData):
        reason = {"description": "Tells which event this is.", "const": cls.reason}
        properties["reason"] = reason | {"type": "string"}
        required += (key for key in ("reason", *_list_published_keys(cls)) if key not in required)


def _forbid_absence(schema: Schema) -> Schema:
    """Return a property's schema without its default and without null."""
    choices = schema.get("anyOf", [schema])
    (choice,) = (choice for choice in choices if choice.get("type") != "null")
    return {key: value for key, value in choice.items() if key != "default"}


def _list_published_keys(event: type[EventData]) -> list[str]:
    """Return the keys that every occurrence of an event has."""
    if event.inapplicable_keys is not EventData.inapplicable_keys:  # It has two forms.
        return ["message"]
    return [field.encode_name for field in fields(event) if get_origin(field.type) is not IfSet]


def _complete_property(cls: type[Struct], field: FieldInfo, schema: Schema) -> Schema:
    """Return a field's schema with its values and its description.

    A field without a docstring is described by its source in `COPIED_FIELDS`, or else by its type.
    """
    owners = [cls, *(COPIED_FIELDS[base] for base in cls.__mro__ if base in COPIED_FIELDS)]
    annotations = [get_type_hints(owner, include_extras=True).get(field.name) for owner in owners]
    inner = [found for annotation in annotations for found in _find_classes(annotation)]

    if inner and inner[0].__name__ in ENUMS:
        schema = _list_values(schema, inner[0].__name__)
    if "$ref" in schema:  # Older dialects ignore a reference's siblings, such as the description.
        schema["allOf"] = [{"$ref": schema.pop("$ref")}]

    texts = [describe_attribute(owner, field.name) for owner in owners]
    texts += (describe_class(found).partition("\n")[0] for found in inner)
    description = next(filter(None, texts), None)
    return schema if description is None else {"description": description} | schema


def _list_values(schema: Schema, enum_name: str) -> Schema:
    """Return a field's schema, limited to the values of an enum and its own default."""
    if schema.get("type") == "array":
        return schema | {"items": refer_to(enum_name)}

    choices = [refer_to(enum_name)]
    if schema.get("default") == "":
        choices.append({"const": ""})
    if {"type": "null"} in schema.get("anyOf", ()):
        choices.append({"type": "null"})

    default = {"default": schema["default"]} if "default" in schema else {}
    return ({"anyOf": choices} if len(choices) > 1 else choices[0]) | default
