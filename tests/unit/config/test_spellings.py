"""Common spellings are read as meant, and ambiguous ones are reported."""

from pathlib import Path

import pytest

from evictd.config import ConfigurationError, load_text, rules_of, seconds_of
from evictd_schemas.configuration import Configuration

KUBELET = "kind: KubeletConfiguration\n"


def read(text: str, **variables: str) -> Configuration:
    return load_text(text, "f", variables=variables).configuration


def warnings(text: str, **variables: str) -> str:
    return "\n".join(map(str, load_text(text, "f", variables=variables).warnings))


@pytest.mark.parametrize("size", ["512m", "2048m", "4000m", "512n"])
@pytest.mark.parametrize(
    "template",
    [
        "workloads: {web: {request: {memory: SIZE}}}",
        "workloads: {web: {request: {ephemeral-storage: SIZE}}}",
        "reclaim: {truncateLogs: {enabled: true, above: SIZE}}",
        "evictionHard: {memory.available: SIZE}",
        "evictionHard: nodefs.available<max(5%, SIZE)",
        "evictionMinimumReclaim: {memory.available: SIZE}",
        "nodes: [{match: a, evictionHard: {swap.available: SIZE}}]",
    ],
)
def test_fractional_suffix_is_rejected_once(template: str, size: str) -> None:
    with pytest.raises(ConfigurationError, match=f"did you mean {size[:-1]}Mi") as raised:
        read(template.replace("SIZE", size))
    (error,) = raised.value.problems
    assert error.path not in [warning.path for warning in raised.value.warnings]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("evictionHard: {nodefs.available: 0.1}", "did you mean 10%"),
        ("workloads: {db: {request: {memory: 0.5}}}", "less than one byte"),
        ("workloads: {db: {request: {memory: -1Gi}}}", "must not be negative"),
        ("workloads: {db: {request: {memory: Mi}}}", "not a valid quantity"),
        ("workloads: {db: {protect: }}", "protect: has no value"),
        ("workloads:\n  db:\n    enable:\n", "enable: has no value"),
        ("brokerPassword: !abc", "brokerPassword: .* in quotes"),
        ("brokerPassword: &abc", "brokerPassword: .* in quotes"),
        ("brokerPassword: !secret name", "brokerPassword: .* in quotes"),
        ("evictionHard: !include other.yaml", "evictionHard: .* tag"),
        ("workloads: !override {db: {}}", "workloads: .* tag"),
        ("workloads:\n  !db : {}", "the key .* tag"),
        ("node:\u00a0a\nmode: act", "line 1 contains a no-break space"),
        ("```yaml\nmode: act\n```", "Markdown fence in line 1"),
        ("<<: base", "takes a mapping"),
        ("<<: {mode: act, mode: observe}", "duplicate key"),
    ],
)
def test_misleading_value_is_rejected(text: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        read(text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (KUBELET + "evictionHard: {memory.available: 512m}", "did you mean 512Mi?"),
        ("evictionHard: {memory.available: 500k}", "did you mean 500Mi?"),
        ("evictionHard: {memory.available: 500Ki}", "did you mean 500Mi?"),
        ("evictionHard: {memory.available: 1M}", "did you mean 1Gi?"),
        ("workloads: {db: {request: {memory: 512}}}", "did you mean 512Mi?"),
        ("reclaim: {truncateLogs: {enabled: true, above: 100}}", "did you mean 100Mi?"),
        ("workloads: {db: {protect: null}}", "write true or false"),
        ("workloads: {db: {restore: }}", "restore: has no value"),
        ("brokerPassword: #abc", "brokerPassword: has no value"),
        ("mode:", "mode: has no value"),
    ],
)
def test_doubtful_value_causes_warning(text: str, message: str) -> None:
    assert message in warnings(text)


@pytest.mark.parametrize(
    "text",
    [
        "workloads: {db: {request: {memory: 1288490188800m}}}",
        "reclaim: {unusedImages: {enabled: true, unusedFor: 7d, minimumAge: 2w}}",
        "brokerPassword: '!abc'",
        "brokerPassword: !!str 123",
        "mode: null",
        KUBELET + "tlsPrivateKeyFile: !vault abc",
    ],
)
def test_valid_value_causes_no_warning(text: str) -> None:
    assert warnings(text) == ""


@pytest.mark.parametrize(
    ("text", "plain"),
    [
        ('workloads: {db: {protect: "true"}}', "workloads: {db: {protect: true}}"),
        ('settleSeconds: "1.5"', "settleSeconds: 1.5"),
        ("evictionMaxPodGracePeriod: '30'", "evictionMaxPodGracePeriod: 30"),
        ("sources: {x-note: anything}", ""),
        ("mode: observe\n<<: {mode: act, node: a}", "mode: observe\nnode: a"),
        ("<<: [{node: a}, {node: b, <<: {mode: act}}]", "mode: act\nnode: a"),
        (
            "x-base: &base {priority: 3}\nworkloads: {web: {<<: *base, group: front}}",
            "workloads: {web: {priority: 3, group: front}}",
        ),
        (
            KUBELET + "x: &a {evictionHard: {memory.available: 1Gi}}\n<<: *a",
            KUBELET + "evictionHard: {memory.available: 1Gi}",
        ),
    ],
)
def test_spellings_are_equivalent(text: str, plain: str) -> None:
    assert read(text) == read(plain)


def test_workload_name_may_start_with_extension_prefix() -> None:
    assert read("workloads: {x-ray: {protect: true}}").workloads["x-ray"].protect


def test_durations_accept_days_and_weeks() -> None:
    assert seconds_of("1w1.5d2h") == (7 * 24 + 36 + 2) * 3600
    text = "evictionSoft: nodefs.available<20%\nevictionSoftGracePeriod: nodefs.available=1d"
    assert rules_of(read(text), "a").thresholds[0].grace_seconds == 86_400


def test_variables_accept_underscores_between_words(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("null\r\n", encoding="utf-8-sig")
    assert read(
        "",
        EVICTD_EVICTION_HARD="memory.available<1Gi",
        EVICTD_BROKER_PASSWORD_FILE=str(tmp_path / "password"),
    ) == read("evictionHard: {memory.available: 1Gi}\nbrokerPassword: 'null'")


def test_second_variable_for_one_key_is_reported() -> None:
    variables = {"EVICTD_BROKER_USER": "b", "EVICTD_BROKERUSER": "a"}
    assert read("", **variables).broker_user == "a"
    assert "EVICTD_BROKER_USER: is ignored" in warnings("", **variables)


@pytest.mark.parametrize(
    ("text", "patterns"),
    [("[a, b]", ("a", "b")), ('["[ab]*"]', ("[ab]*",)), ("[]", ()), ("[ab]*,c", ("[ab]*", "c"))],
)
def test_list_variable_may_be_yaml(text: str, patterns: tuple[str, ...]) -> None:
    assert read("", EVICTD_SERVE=text).serve == patterns


def test_sections_merge_by_key() -> None:
    text = "sources: {memory: {cgroup: /shop}, fileSystems: {nodefs: /a, imagefs: /b}}"
    variables = {"EVICTD_SOURCES": "{fileSystems: {nodefs: /host}}"}
    assert read(text, **variables) == read(text.replace("/a", "/host"))
    assert warnings(text, **variables) == (
        "f:1:58: sources.fileSystems.nodefs: is ignored because "
        "environment EVICTD_SOURCES sets it to /host"
    )


def test_workloads_variable_keeps_protection_from_file() -> None:
    workloads = read(
        "workloads: {db: {protect: true}, '*': {}}",
        EVICTD_WORKLOADS="{'*': {priority: 1}, db: {priority: 2}, web: {}}",
    ).workloads
    assert list(workloads) == ["web", "db", "*"]
    assert (workloads["db"].protect, workloads["db"].priority) == (True, 2)


def test_signal_dropped_by_variable_is_reported() -> None:
    reported = warnings(
        "evictionHard: pid.available<5%", EVICTD_EVICTION_HARD="memory.available<1Gi"
    )
    assert "evictionHard.pid.available: is ignored" in reported
