"""The `thresholds` setting."""

from pathlib import Path

import pytest

from evictd.config import ConfigurationError, load, rules_of
from evictd.config.default_thresholds import HOST_THRESHOLDS
from evictd.config.named_thresholds import compile_named_thresholds
from evictd.core.compiled_config import Rules

ENTRY = "name: mine, signal: memory.available, below: 1Gi"


def compile_text(directory: Path, text: str) -> Rules:
    file = directory / "evictd.yaml"
    file.write_text(text)
    return rules_of(load(file).configuration, "edge")


def test_defaults_are_valid_entries() -> None:
    thresholds, errors = compile_named_thresholds(HOST_THRESHOLDS)
    assert (len(thresholds), errors) == (len(HOST_THRESHOLDS), ())


@pytest.mark.parametrize(
    ("text", "changed"),
    [
        (f"thresholds: [{{{ENTRY}}}]", {"mine"}),
        ("thresholds: [{name: pids-low, signal: pid.available, below: 0%}]", {"pids-low"}),
        (
            "evictionHard: {memory.available: 0%}\nmergeDefaultEvictionSettings: true",
            {
                "memory-low",
                "memory-exhausted",
                "memory-nearly-exhausted",
                "memory-declining",
                "swap-declining",
            },
        ),
    ],
)
def test_settings_add_to_or_replace_defaults(tmp_path: Path, text: str, changed: set[str]) -> None:
    names = {item.name for item in compile_text(tmp_path, text).thresholds}
    assert names ^ {entry.name for entry in HOST_THRESHOLDS} == changed


def test_kubelet_profile_is_unaffected(tmp_path: Path) -> None:
    rules = compile_text(tmp_path, f"profile: kubelet\nthresholds: [{{{ENTRY}}}]")
    assert rules == compile_text(tmp_path, "profile: kubelet")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        (", allOf: [{signal: swap.availabel, below: 1%}]", "allOf.0..signal.*swap.available"),
        (", anyOf: [{signal: swap.available, below: 0%}]", "remove the condition"),
        (", anyOf: [{signal: swap.available, below: 512m}]", "did you mean 512Mi"),
        (", anyOf: [{signal: swap.available, below: 'min(max(1%,x),1Gi)'}]", "valid amounts"),
        (", anyOf: [{signal: swap.available, below: 1%, within: 90}]", "did you mean 90s"),
        (", gracePeriod: 1m, sustainedFor: 5s", "only to hard thresholds"),
        (f"}}, {{{ENTRY}", "used twice"),
    ],
)
def test_errors_name_place_and_remedy(tmp_path: Path, fields: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=f"evictd.yaml:1:.*{message}"):
        compile_text(tmp_path, f"thresholds: [{{{ENTRY}{fields}}}]")
