"""Tests for validating the `responders:` section of the configuration."""

from pathlib import Path

import pytest

from evictd.config import ConfigurationError, load


def config_errors(directory: Path, text: str) -> list[str]:
    """Load a configuration and return its error messages."""
    file = directory / "evictd.yaml"
    file.write_text(text)
    try:
        load(file, variables={}, flags={})
    except ConfigurationError as error:
        return [str(problem).partition(": ")[2] for problem in error.problems]
    return []


def test_command_webhook_and_topic_entries_are_accepted(tmp_path: Path) -> None:
    text = """\
responders:
  - name: acme.io/drain
    command: [sh, -c, "true"]
    selector: {matchLabels: {drain: "yes"}}
    timeoutSeconds: 30
  - {name: acme.io/move, webhook: "https://mover.acme.io/move", priority: 20000}
  - {name: acme.io/ask, topic: "plant/{namespace}/{name}/evict"}
  - {name: acme.io/press, topic: plant/press, answerTopic: "plant/reply/{node}"}
"""
    assert config_errors(tmp_path, text) == []


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("name: drain, command: [x]", "responders[0].name: 'drain' is not a domain-prefixed name"),
        ("name: a.k8s.io/x, command: [x]", "responders[0].name: the domain of"),
        ("name: acme.io/x", "needs exactly one of exec, command, webhook and topic"),
        (
            "name: acme.io/x, command: [x], webhook: 'http://x'",
            "needs exactly one of exec, command",
        ),
        ("name: acme.io/x, exec: [x], command: [x]", "needs exactly one of exec, command"),
        ("name: acme.io/x, exec: ['']", "must name a program"),
        ("name: acme.io/x, command: [x], topic: x/y", "needs exactly one of exec, command"),
        ("name: acme.io/x, webhook: 'http://x', topic: x/y", "needs exactly one of exec, command"),
        ("name: acme.io/x, topic: x/+", "responders[0].topic: 'x/+' is not a valid topic template"),
        (
            "name: acme.io/x, topic: $x/y",
            "responders[0].topic: '$x/y' is not a valid topic template",
        ),
        ("name: acme.io/x, topic: evictd/v1/x", "topics under evictd/ are reserved"),
        ("name: acme.io/x, topic: 'x/{pod}'", "use one of {namespace}, {name}"),
        (
            "name: acme.io/x, topic: x/y, answerTopic: 'x/#'",
            "responders[0].answerTopic: 'x/#' is not a valid topic template",
        ),
        (
            "name: acme.io/x, topic: x/y, answerTopic: x/y",
            "answerTopic: the answer topic 'x/y' overlaps the topic 'x/y' of responders[0]",
        ),
        (
            "name: acme.io/x, topic: 'x/{name}/evict', answerTopic: 'x/{name}/{node}'",
            "responders[0].answerTopic: the answer topic 'x/{name}/{node}' overlaps the topic",
        ),
        ("name: acme.io/x, topic: 'x/{node}-{name}'", "two placeholders in one topic level"),
        ("name: acme.io/x, command: [x], answerTopic: x/y", "answerTopic: requires topic"),
        ("name: acme.io/x, webhook: 'ftp://x'", "responders[0].webhook: must start with http"),
        (
            "name: acme.io/x, webhook: 'http://[x'",
            "responders[0].webhook: has no host or an invalid port",
        ),
        ("name: acme.io/x, webhook: 'http://x:y'", "webhook: has no host or an invalid port"),
        ("name: acme.io/x, webhook: 'http:///x'", "webhook: has no host or an invalid port"),
        ("name: acme.io/x, command: [x], priority: 5", "responders[0].priority: "),
        (
            "name: acme.io/x, command: [x], timeoutSeconds: 0",
            "timeoutSeconds: must be greater than 0",
        ),
    ],
)
def test_invalid_entry_is_rejected_with_its_path(tmp_path: Path, entry: str, expected: str) -> None:
    (problem,) = config_errors(tmp_path, f"responders:\n  - {{{entry}}}\n")
    assert expected in problem


def test_duplicate_name_is_rejected(tmp_path: Path) -> None:
    entry = "  - {name: acme.io/x, command: [x]}\n"
    (problem,) = config_errors(tmp_path, f"responders:\n{entry}{entry}")
    assert "'acme.io/x' is already used by responders[0]" in problem


def test_reply_topic_must_not_overlap_another_notice_topic(tmp_path: Path) -> None:
    text = """\
responders:
  - {name: acme.io/one, topic: "plant/{namespace}/{name}/{node}"}
  - {name: acme.io/two, topic: "plant/{name}/evict"}
"""
    (problem,) = config_errors(tmp_path, text)
    assert problem == (
        "responders[1].topic: the answer topic 'plant/{name}/evict/answer' overlaps the topic"
        " 'plant/{namespace}/{name}/{node}' of responders[0]; change the first level of one of"
        " them"
    )
