"""The `sources.runtimes.kubernetes` section and the defaults that it selects."""

import pytest

from evictd.config import ConfigurationError, load_text, rules_of
from evictd.core.compiled_config import KUBELET

ENABLED = "sources: {runtimes: {kubernetes: {enabled: true}}}\n"


def test_defaults_leave_hard_evictions_and_reclaim_to_the_kubelet() -> None:
    loaded = load_text(ENABLED, "test")
    rules = rules_of(loaded.configuration, "n1")
    assert loaded.warnings == ()
    assert (rules.mode, rules.candidates, rules.reclaim_steps) == ("observe", "all", ())
    assert [(item.signal, item.grace_seconds) for item in rules.thresholds] == [
        ("memory.available", 30),
        ("allocatableMemory.available", 30),
    ]
    assert (rules.skips_unhelpful, rules.soft_deadline_seconds) == (True, 120)


@pytest.mark.parametrize("scope", ["{}", "nodes: [{{match: n1, {}}}]"])
def test_default_thresholds_share_a_configured_grace_period(scope: str) -> None:
    text = ENABLED + scope.format("evictionSoftGracePeriod: {memory.available: 5s}")
    rules = rules_of(load_text(text, "test").configuration, "n1")
    assert [item.grace_seconds for item in rules.thresholds] == [5, 5]


def test_override_with_its_own_threshold_inherits_the_default_grace_period() -> None:
    loaded = load_text(ENABLED + "nodes: [{match: n1, evictionSoft: {memory.available: 1Gi}}]", "f")
    assert loaded.warnings == ()
    assert [item.grace_seconds for item in rules_of(loaded.configuration, "n1").thresholds] == [30]


def test_kubelet_profile_is_exact_without_the_kubernetes_runtime() -> None:
    rules = rules_of(load_text("profile: kubelet", "test").configuration, "n1")
    assert (rules.profile, rules.skips_unhelpful, rules.soft_deadline_seconds) == (
        KUBELET,
        False,
        0,
    )


@pytest.mark.parametrize("seconds", [-1, 400_000_000])
def test_deadline_must_be_valid_in_a_request(seconds: int) -> None:
    with pytest.raises(ConfigurationError, match="evictionSoftDeadlineSeconds: must be between"):
        load_text(f"evictionSoftDeadlineSeconds: {seconds}", "test")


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
        ("kubernetes: {taintKey: 'acme.io/full:NoSchedule'}", "without a value or an effect"),
        ("kubernetes: {taintKey: ''}", "expected a key"),
    ],
)
def test_invalid_settings_are_rejected(runtimes: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        load_text(f"sources: {{runtimes: {{{runtimes}}}}}", "test")
