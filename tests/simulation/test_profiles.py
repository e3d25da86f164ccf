"""Check the manual's comparison of the profiles, and their default thresholds, against the code."""

import re
from pathlib import Path

import pytest
from msgspec import structs

from evictd.config.profiles import HOST_HARD, HOST_SOFT, KUBELET_HARD
from evictd.core.compiled_config import HOST, KUBELET, Profile
from evictd.core.signals.thresholds import Threshold

MANUAL = Path(__file__).parents[2] / "docs"
PROFILES = (MANUAL / "concepts/kubelet-compatibility.md").read_text().split("\n## ")[1]
RULES = (MANUAL / "concepts/signals-and-thresholds.md").read_text()
LEVELS = {
    value: name for name, value in re.findall(r"^\| ([\w ]+) \| `(min.*?)`", RULES, re.MULTILINE)
}
FIELDS = [field.name for field in structs.fields(Profile)]


def test_kubelet_is_the_baseline_and_host_differs_in_every_field() -> None:
    """A field with the same value in both profiles would be unnecessary."""
    assert Profile() == KUBELET
    assert not [name for name in FIELDS if getattr(HOST, name) == getattr(KUBELET, name)]


def test_comparison_has_one_row_per_profile_field() -> None:
    _heading, *rows = re.findall(r"^\| .*", PROFILES, re.MULTILINE)
    assert len(rows) == len(FIELDS)


def test_comparison_gives_the_durations() -> None:
    assert f"| {KUBELET.hard_grace_seconds} s | {HOST.hard_grace_seconds} s," in PROFILES
    assert f"| None | {HOST.settle_seconds:g} s," in PROFILES
    assert f"every {HOST.reclaim_pause_seconds:g} s |" in PROFILES


def test_kubelet_thresholds_are_documented() -> None:
    assert dict(re.findall(r"`([\w.]+)<(\w+%?)`", PROFILES)) == dict(KUBELET_HARD)


def describe_value(signal: str, value: str) -> str:
    """Return the manual's words for a value: a stall percentage, a named level, or the value."""
    if signal.startswith("psi."):
        return f" {100 - int(value.removesuffix('%'))}%"
    return f"{LEVELS[value].lower()} level" if value in LEVELS else value


@pytest.mark.parametrize("threshold", [*HOST_HARD, *HOST_SOFT], ids=lambda item: item.name)
def test_host_threshold_is_documented(threshold: Threshold) -> None:
    row = rf"^\| [^|]*`{threshold.name}`[^|]*\| (.*?) \| (.*) \|$"
    ((kind, condition),) = re.findall(row, RULES, re.MULTILINE)
    seconds = threshold.sustained_seconds or threshold.grace_seconds
    assert kind.startswith("hard" if threshold.hard else "soft")
    assert re.findall(r"(\d+) s", kind) == ([f"{seconds:g}"] if seconds else [])
    terms = (*threshold.all_of, *threshold.any_of)
    for term in (threshold, *terms):
        assert describe_value(term.signal, term.value.text) in condition
    for term in terms:
        assert not term.within_seconds or f"within {term.within_seconds:g} s" in condition
