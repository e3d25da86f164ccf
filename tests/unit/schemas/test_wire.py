"""Example payloads, generated schema files, and topic building and parsing."""

import json
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from evictd_schemas import export, topics

SCHEMAS = Path(__file__).parents[3] / "schemas"
EXAMPLES = {
    path.stem: json.loads(path.read_text())
    for path in sorted((SCHEMAS / "examples").glob("*.json"))
}
VALID = [
    pytest.param(example, id=f"{name}: {example['about']}")
    for name, examples in EXAMPLES.items()
    for example in examples["takes"]
]
INVALID = [
    pytest.param(example, id=f"{name}: {example['about']}")
    for name, examples in EXAMPLES.items()
    for example in examples["refuses"]
]


def payload(example: dict) -> bytes:
    """Return an example's payload bytes. Raw payloads are given as `text`."""
    return (
        example["text"].encode() if "text" in example else json.dumps(example["payload"]).encode()
    )


@pytest.mark.parametrize("example", VALID)
def test_example_survives_round_trip(example: dict) -> None:
    kind = topics.parse(example["topic"]).kind
    message = msgspec.json.decode(payload(example), type=kind.message)
    assert msgspec.json.decode(msgspec.json.encode(message), type=kind.message) == message


@pytest.mark.parametrize("example", INVALID)
def test_invalid_example_fails_at_expected_field(example: dict) -> None:
    kind = topics.parse(example["topic"]).kind
    with pytest.raises(msgspec.MsgspecError) as refusal:
        msgspec.json.decode(payload(example), type=kind.message)
    _, _, path = str(refusal.value).partition(" - at `")
    assert (path.rstrip("`") or "$") == example["field"]


def test_every_message_has_valid_and_invalid_examples() -> None:
    assert set(EXAMPLES) == {topic.message.__name__.lower() for topic in topics.TOPICS}
    assert all(examples["takes"] and examples["refuses"] for examples in EXAMPLES.values())


def test_generated_documents_are_current() -> None:
    for path, text in export.documents():
        assert (SCHEMAS / path).read_text() == text, f"run: evictd schema export schemas ({path})"


def test_all_asyncapi_references_resolve() -> None:
    document = export.asyncapi(export.message_definitions())

    def references(value: object) -> list[str]:
        if isinstance(value, dict):
            direct = [value["$ref"]] if isinstance(value.get("$ref"), str) else []
            return direct + [one for item in value.values() for one in references(item)]
        if isinstance(value, (list, tuple)):
            return [one for item in value for one in references(item)]
        return []

    all_references = references(document)
    assert all_references
    for reference in all_references:
        node = document
        for step in reference.removeprefix("#/").split("/"):
            node = node[step]


levels = st.text(
    st.characters(exclude_categories=["C", "Z"], exclude_characters="/+#$"), min_size=1, max_size=40
)


@given(st.sampled_from(topics.TOPICS), st.data())
def test_built_topic_parses_back(topic: topics.Topic, data: st.DataObject) -> None:
    names = {level[1:-1]: data.draw(levels) for level in topic.levels if level.startswith("{")}
    node = data.draw(levels)
    built = topic.at(node, **names)
    parsed = topics.parse(built)
    assert parsed is not None
    assert (parsed.kind, parsed.node, dict(parsed.names)) == (topic, node, names)
    assert topics.matches(topic.everywhere(), built)
    assert topics.matches(topic.everywhere(node), built)


def test_participant_name_round_trips_through_two_levels() -> None:
    built = topics.REGISTRATION.at("edge-7", **topics.levels("acme.io/drain"))
    assert built == "evictd/v1/edge-7/responders/acme.io/drain"
    parsed = topics.parse(built)
    assert parsed is not None
    assert parsed.participant == "acme.io/drain"


@pytest.mark.parametrize("level", ["", "a/b", "+", "a#", "$SYS", "a b", "a\0b", "a\nb", "x" * 254])
def test_invalid_topic_level_is_rejected(level: str) -> None:
    with pytest.raises(ValueError, match="is not a valid topic level"):
        topics.STOPPED.at("edge-7", namespace="shop", name=level)


@pytest.mark.parametrize(
    ("topic_filter", "topic", "expected"),
    [
        ("#", "a/b", True),
        ("a/#", "a", True),
        ("a/#", "a/b/c", True),
        ("a/+", "a/b", True),
        ("a/+", "a/b/c", False),
        ("a/+", "a", False),
        ("a/b", "a/b", True),
        ("+/b", "a/b", True),
        ("a/+/c", "a/b/d", False),
    ],
)
def test_filters_follow_mqtt_wildcard_rules(
    topic_filter: str, topic: str, *, expected: bool
) -> None:
    assert topics.matches(topic_filter, topic) is expected
