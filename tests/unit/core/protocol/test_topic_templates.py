"""Validation and expansion of workload topic templates."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from evictd.core.protocol.topic_templates import (
    LEVELS_MAX,
    can_overlap,
    render_topic,
    template_filter,
    template_problem,
)
from evictd_schemas.topics import is_external, matches, segment_problem

TEMPLATES = ("plant/{namespace}/{name}/evict", "x/{node}/at-{name}", "plant/press")


@pytest.mark.parametrize("text", [*TEMPLATES, "evictd2/{name}", "a/$b"])
def test_valid_template_is_accepted(text: str) -> None:
    assert template_problem(text) is None


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "levels must not be empty"),
        ("/plant", "levels must not be empty"),
        ("plant//x", "levels must not be empty"),
        ("plant/", "levels must not be empty"),
        ("plant/+/x", "wildcards + and # are not allowed"),
        ("plant/#", "wildcards + and # are not allowed"),
        ("$SYS/x", "starting with $"),
        ("evictd/v1/{node}/x", "under evictd/ are reserved; use another prefix"),
        ("evictd", "under evictd/ are reserved"),
        ("plant/{pod}", "unsupported placeholder {pod}; use one of {namespace}, {name}, {node}"),
        ("plant/{name!r}", "unsupported placeholder {name}"),
        ("plant/{name:>5}", "unsupported placeholder {name}"),
        ("plant/{name.x}", "unsupported placeholder {name.x}"),
        ("plant/{}", "unsupported placeholder {}"),
        ("plant/{name", "braces are only allowed in the placeholders"),
        ("plant/name}", "braces are only allowed in the placeholders"),
        ("plant/{{name}}", "braces are only allowed in the placeholders"),
        ("plant/{namespace}-{name}", "two placeholders in one topic level are ambiguous"),
        ("plant/{name}{name}", "put a / between them"),
        ("{namespace}/x", "first topic level must be fixed text"),
        ("plant/a b", "whitespace and control characters"),
        ("plant/a\ntopic readwrite #", "wildcards + and # are not allowed"),
        ("plant/a\nuser root", "whitespace and control characters"),
        ("x/" + "y" * 1000, "longer than 1000 bytes"),
        ("/".join("x" * (LEVELS_MAX + 1)), "more than 50 levels"),
    ],
)
def test_invalid_template_is_explained(text: str, expected: str) -> None:
    assert expected in (template_problem(text) or "")


@given(st.sampled_from(TEMPLATES), st.text(), st.text(), st.text())
def test_values_cannot_add_levels_or_wildcards_or_reach_reserved_topics(
    template: str, namespace: str, name: str, node: str
) -> None:
    values = {"namespace": namespace, "name": name, "node": node}
    if any(segment_problem(value) for value in values.values()):
        with pytest.raises(ValueError, match="is not a valid topic level"):
            render_topic(template, values)
        return
    topic = render_topic(template, values)
    assert topic.count("/") == template.count("/")
    assert not set(topic) & set("+#")
    assert is_external(topic)
    assert matches(template_filter(template), topic)


@pytest.mark.parametrize("name", ["a/b", "+", "#", "$x", "", "a\nb", "a b", "x" * 254])
def test_invalid_topic_level_is_rejected(name: str) -> None:
    with pytest.raises(ValueError, match="is not a valid topic level"):
        render_topic("plant/{name}", {"name": name})


def test_braces_in_values_are_not_expanded() -> None:
    values = {"namespace": "{node}", "name": "web", "node": "edge-7"}
    assert render_topic("plant/{namespace}", values) == "plant/{node}"


@pytest.mark.parametrize("topic", ["evictd/v1/x", "evictd/v2/x", "evictd", "$SYS/x"])
def test_evictd_and_broker_topics_are_reserved(topic: str) -> None:
    assert not is_external(topic)


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [
        ("plant/{name}/evict", "plant/{node}/evict", True),
        ("plant/{name}/{node}", "plant/{name}/evict", True),
        ("plant/press", "plant/at-{name}", True),
        ("plant/{name}/evict", "plant/{name}/evict/answer", False),
        ("plant/{name}/reply", "plant/{name}/evict", False),
        ("x/{name}", "y/{name}", False),
    ],
)
def test_templates_overlap_if_their_filters_share_a_topic(
    one: str, other: str, *, expected: bool
) -> None:
    assert can_overlap(one, other) is expected
    assert can_overlap(other, one) is expected
