"""The `sources.runtimes.kubernetes` section and the defaults that it selects."""

import pytest

from evictd.config import ConfigurationError, load_text, rules_of

ENABLED = "sources: {runtimes: {kubernetes: {enabled: true}}}\n"


def test_defaults_leave_hard_evictions_and_reclaim_to_the_kubelet() -> None:
    loaded = load_text(ENABLED, "test")
    rules = rules_of(loaded.configuration, "n1")
    assert loaded.warnings == ()
    assert (rules.mode, rules.candidates, rules.reclaim_steps) == ("observe", "all", ())
    assert [(item.signal, item.grace_seconds) for item in rules.thresholds] == [
        ("memory.available", 30)
    ]


def test_configured_settings_replace_the_defaults() -> None:
    text = (
        ENABLED + "evictionSoft: {pid.available: 5%}\nevictionSoftGracePeriod: {pid.available: 1m}"
    )
    rules = rules_of(load_text(text, "test").configuration, "n1")
    assert [item.signal for item in rules.thresholds] == ["pid.available"]


@pytest.mark.parametrize(
    ("runtimes", "message"),
    [
        ("kubernetes: {enabled: true}, cgroup: {parent: /jobs}", "another runtime"),
        ("kubernetes: {kubeletUrl: 'http://n1:10255'}", "expected https"),
        ("kubernetes: {kubeletUrl: 'https://n1:99999'}", "expected https"),
        ("kubernetes: {kubeletCaFile: ca.crt}", "absolute path"),
        ("kubernetes: {kubeletCaFile: /ca, kubeletInsecureSkipTlsVerify: true}", "contradicts"),
    ],
)
def test_invalid_settings_are_rejected(runtimes: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        load_text(f"sources: {{runtimes: {{{runtimes}}}}}", "test")
