"""Add the rules that evictd applies to the messages which other clients publish.

Their schemas refuse unknown fields, since a misspelled `dryRun` would evict. An observation has a
second schema for its hand-written form, which may omit parts and use quantities.
"""

import re
from copy import deepcopy

from evictd_schemas.eviction import API_VERSION
from evictd_schemas.export.definitions import (
    REFERENCE_PREFIX,
    Schema,
    refer_to,
    select_reachable,
    walk,
)
from evictd_schemas.hand_written import (
    NOT_AN_AMOUNT,
    OBJECT_FIELDS,
    OBJECT_SECTIONS,
    UNUSED_KUBERNETES_FIELDS,
)
from evictd_schemas.values.eviction import RequestType
from evictd_schemas.values.orders import CommandVerb

HAND_WRITTEN = "HandWritten"
HAND_WRITTEN_OBSERVATION = f"{HAND_WRITTEN}Observation"
INPUTS = ("EvictionRequest", "Report", "Registration", "OperatorCommand")
TWO_PART_NAME = r"^[^/\s]+/[^/\s]+$"
NULL = {"type": "null"}
QUANTITY = {
    "title": "Quantity",
    "description": "An amount in the notation of Kubernetes, such as `400Mi`, `2G` or `500m`.",
    "type": "string",
    "pattern": r"^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$",
}


def add_input_rules(definitions: dict[str, Schema]) -> None:
    """Tighten the definitions of the inputs, and add those of a hand-written observation."""
    _constrain_values(definitions)
    for name, definition in select_reachable(definitions, *INPUTS).items():
        if "properties" in definition:
            _refuse_unknown_fields(name, definition)

    _add_hand_written_observation(definitions)


def _constrain_values(definitions: dict[str, Schema]) -> None:
    request = definitions["EvictionRequest"]["properties"]
    request["apiVersion"]["const"] = API_VERSION
    request["kind"]["const"] = "EvictionRequest"

    spec = definitions["EvictionRequestSpec"]
    spec["properties"]["requester"]["pattern"] = TWO_PART_NAME
    spec |= _require_if("type", RequestType.SOFT_WITH_DEADLINE, deadlineSeconds="number")

    definitions["DeclaredResponder"]["properties"]["name"]["pattern"] = TWO_PART_NAME

    command = definitions["OperatorCommand"]
    command["properties"]["target"]["anyOf"] = [
        {"type": "string", "pattern": TWO_PART_NAME},
        dict(NULL),
    ]
    command |= _require_if("verb", CommandVerb.FORGET, target="string")


def _require_if(key: str, value: str, **types: str) -> Schema:
    """Return a rule that requires fields of these JSON types whenever `key` has `value`."""
    return {
        "if": {"properties": {key: {"const": str(value)}}, "required": [key]},
        "then": {
            "properties": {name: {"type": kind} for name, kind in types.items()},
            "required": list(types),
        },
    }


def _refuse_unknown_fields(name: str, definition: Schema) -> None:
    """Allow only a Struct's own fields, and those of its counterpart in Kubernetes."""
    unused = f"{OBJECT_FIELDS} {UNUSED_KUBERNETES_FIELDS.get(name, '')}".split()
    unused += OBJECT_SECTIONS.get(name, ())
    allowed = sorted(set(unused) - set(definition["properties"]))
    definition["patternProperties"] = {f"^({'|'.join(map(re.escape, allowed))})$": {}}
    # A volume has one field for its source, of which there are dozens.
    definition["additionalProperties"] = {"type": "object"} if name == "Volume" else False


def _add_hand_written_observation(definitions: dict[str, Schema]) -> None:
    """Derive a hand-written variant of each Struct in an observation or a Pod's manifest."""
    complete = select_reachable(definitions, "Observation")
    manifest = select_reachable(definitions, "PodObject")
    structs = {name: item for name, item in (complete | manifest).items() if "properties" in item}
    variants = {name: _derive_variant(name, structs) for name in sorted(structs)}

    _make_optional(variants["Observation"], "node", "time")
    _allow_manifest(variants["Pod"], sections=variants.pop("PodObject")["properties"])
    for name in manifest.keys() - complete.keys():
        del definitions[name]
        if name in variants:
            _make_optional(variants[name], *variants[name]["properties"])

    for name, variant in variants.items():
        # The parts of a manifest that only a cluster writes are not searched for mistakes.
        if name in complete or name in UNUSED_KUBERNETES_FIELDS:
            _refuse_unknown_fields(name, variant)
        definitions[HAND_WRITTEN + name] = variant
    definitions["Quantity"] = dict(QUANTITY)
    definitions[HAND_WRITTEN_OBSERVATION]["description"] = (
        "An observation that may omit `node`, `time` and the pods' UIDs, and may use quantities"
        " such as `400Mi`. The evaluator republishes such shorthand as a complete Observation."
    )


def _derive_variant(name: str, structs: dict[str, Schema]) -> Schema:
    """Return a copy of a definition that accepts quantities, and refers to the other variants."""
    variant: Schema = deepcopy(structs[name]) | {"title": HAND_WRITTEN + name}
    for part in walk(variant):
        if (target := part.get("$ref", "").removeprefix(REFERENCE_PREFIX)) in structs:
            part.update(refer_to(HAND_WRITTEN + target))

    for key, schema in variant["properties"].items():
        if not NOT_AN_AMOUNT.search(f".{key}"):
            _allow_quantities(schema)
    return variant


def _allow_quantities(schema: Schema) -> None:
    """Let each number within a property's schema be a quantity instead, but no other string."""
    for part in list(walk(schema)):
        choices = part.get("anyOf", [part])
        kinds = [choice.get("type") for choice in choices]
        if "integer" in kinds or "number" in kinds:
            part.pop("type", None)
            others = [{"type": kind} for kind in kinds if kind != "string"]
            part["anyOf"] = [*others, refer_to("Quantity")]


def _allow_manifest(pod: Schema, sections: dict[str, Schema]) -> None:
    """Let a pod have the sections of a manifest, from which it can also take its name."""
    pod["properties"] |= sections
    pod["properties"]["priorityClassName"] = {
        "description": "`system-node-critical` or `system-cluster-critical` makes it critical.",
        "type": ["string", "null"],
    }

    _make_optional(pod, "namespace", "name", "uid")
    has_name = {"properties": {"name": {"type": "string"}}, "required": ["name"]}
    pod["if"] = {
        "properties": {"metadata": {"type": "object"} | has_name},
        "required": ["metadata"],
    }
    pod["else"] = has_name | {
        "if": {"anyOf": [{"required": [section]} for section in sections]},
        "else": {"properties": {"namespace": {"type": "string"}}, "required": ["namespace"]},
    }


def _make_optional(definition: Schema, *keys: str) -> None:
    """Allow these properties to be omitted or null."""
    definition["required"] = [key for key in definition["required"] if key not in keys]
    for key in keys:
        schema = definition["properties"][key]
        notes = {word: schema.pop(word) for word in ("description", "default") if word in schema}
        choices = schema.get("anyOf", [schema])
        nullable = choices if NULL in choices else [*choices, dict(NULL)]
        definition["properties"][key] = notes | {"anyOf": nullable}
