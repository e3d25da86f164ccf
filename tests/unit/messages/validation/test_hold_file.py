"""JSON hold files get the same safety field check as bus messages."""

from datetime import UTC, datetime

import pytest

from evictd.core.protocol.holds import find_hold
from evictd.messages.validation.operator_commands import parse_hold_file

NOW = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize(("field", "holds_all"), [("include_hard", True), ("note", False)])
def test_only_near_miss_counts_as_invalid_content(field: str, *, holds_all: bool) -> None:
    holds = parse_hold_file(f'{{"verb": "Hold", "target": "a/b", "{field}": true}}', NOW)
    assert (find_hold(holds, "a/other", hard=False, utc=NOW) is not None) is holds_all


def test_near_miss_does_not_lift_other_holds() -> None:
    text = '[{"verb": "Hold", "includeHard": true}, {"verb": "Hold", "include_hard": true}]'
    assert find_hold(parse_hold_file(text, NOW), "a/b", hard=True, utc=NOW) is not None


@pytest.mark.parametrize("field", ["workload", "Target", "pod"])
def test_hold_with_a_mistyped_target_counts_as_an_empty_file(field: str) -> None:
    terms = '"includeHard": true, "until": "2030-01-01T00:00:00Z"'
    holds = parse_hold_file(f'{{"verb": "Hold", "{field}": "a/b", {terms}}}', NOW)
    assert holds == parse_hold_file("", NOW)
