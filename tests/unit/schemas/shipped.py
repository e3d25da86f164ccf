"""Validate payloads against the files in `schemas/`, as a client in another language would."""

import json
from functools import cache

import jsonschema_rs
import yaml

from evictd_schemas import topics
from lab.paths import ROOT

SCHEMAS = ROOT / "schemas"
HAND_WRITTEN = "HandWrittenObservation"


@cache
def load_schema(name):
    return json.loads((SCHEMAS / f"json/{name}.schema.json").read_text())


@cache
def load_asyncapi():
    return yaml.safe_load((SCHEMAS / "asyncapi.yaml").read_text())


@cache
def _build_validator(name):
    return jsonschema_rs.Draft202012Validator(load_schema(name), validate_formats=True)


@cache
def _build_channel_validator(address):
    """Return the validator of a channel's only message. AsyncAPI 3.0 builds on draft 7."""
    document = load_asyncapi()
    (channel,) = (item for item in document["channels"].values() if item["address"] == address)
    (message,) = channel["messages"].values()
    schema = {"$ref": f"{message['$ref']}/payload", "components": document["components"]}
    return jsonschema_rs.Draft7Validator(schema, validate_formats=True)


def list_schema_errors(name, document):
    """Return the errors of a decoded payload under the JSON Schema with this name."""
    return [_describe(error) for error in _build_validator(name).iter_errors(document)]


def list_asyncapi_errors(topic, document):
    """Return the errors of a decoded payload under the AsyncAPI channel of its topic."""
    validator = _build_channel_validator(f"{topics.ROOT}/{{node}}/{topics.parse(topic).kind.path}")
    return [_describe(error) for error in validator.iter_errors(document)]


def list_errors(topic, document, name=None):
    """Return the errors under both. `name` is that of the JSON Schema, if not the topic's usual."""
    name = name or topics.parse(topic).kind.message.__name__
    return list_schema_errors(name, document) + list_asyncapi_errors(topic, document)


def _describe(error):
    return f"/{'/'.join(map(str, error.instance_path))}: {error.message}"
