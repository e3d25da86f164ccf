"""The exact error messages for invalid configurations."""

from pathlib import Path

import pytest

from evictd.config import ConfigurationError, load, load_text
from evictd.core.errors import HostError, InputError

TOO_LONG = "is out of range; use at most 292 years"
FIXTURES = Path(__file__).parents[2] / "fixtures" / "configuration"

ERRORS = {
    "modus: act": "f:1:1: modus: unknown key; did you mean mode?",
    "mode: actt": "f:1:7: mode: 'actt' is not one of act, dry-run, observe; did you mean act?",
    "mode: act\nmode: act": "f:2:1: mode: duplicate key, first set on line 1",
    "mode: [act]": "f:1:7: mode: expected a single value, got a list",
    "mode: ''": "f:1:7: mode: '' is not one of act, dry-run, observe",
    "no: yes": "f:1:1: no: unknown key; did you mean node?",
    "mergeDefaultEvictionSettings: yes": (
        "f:1:31: mergeDefaultEvictionSettings: 'yes' is not true or false; did you mean true?"
    ),
    "evictionMaxPodGracePeriod: 10:30": (
        "f:1:28: evictionMaxPodGracePeriod: '10:30' is not a whole number"
    ),
    "lastResortExclude: [/usr/bin/python3]": (
        "f:1:21: lastResortExclude[0]: '/usr/bin/python3' matches no name; use a name as "
        "`ps -o comm` shows it, a service or a workload, such as qemu-*"
    ),
    "settleSeconds: soon": "f:1:16: settleSeconds: 'soon' is not a number",
    "cgroupPath: /a": "f:1:1: cgroupPath: belongs under sources; did you mean sources.cgroupPath?",
    "match: demo-*": "f:1:1: match: belongs in an entry under nodes, as in nodes: [{match: ...}]",
    "evictionHard: {mode: act}": (
        "f:1:16: evictionHard.mode: belongs at the top level; is it indented too far?"
    ),
    "evictionHard: [memory.available]": (
        "f:1:33: evictionHard.memory.available: '' is not a valid quantity; use a "
        "value such as 500Mi or 2G"
    ),
    "evictionHard: memory.available<1Gi, nodefs.availabl<5%": (
        "f:1:37: evictionHard.nodefs.availabl: unknown key; did you mean nodefs.available?"
    ),
    "sources: {procpath: /x}": "f:1:11: sources.procpath: unknown key; did you mean procPath?",
    "nodes: [{mode: act}]": "f:1:9: nodes[0].match: is missing",
    "nodes: [{match: ~}]": "f:1:17: nodes[0].match: has no value",
    "nodes:\n- match: demo-*\n  evictionHard: {memory.available: 0}": (
        "f:3:36: nodes[0].evictionHard.memory.available: '0' must be greater than 0; "
        "use 0% to disable the threshold"
    ),
    'stateFolder: "/a\\0b"': (
        "f:1:14: text must not contain a NUL character or an unpaired surrogate"
    ),
    'node: "\\uD800"': ("f:1:7: text must not contain a NUL character or an unpaired surrogate"),
    **{
        f"broker: 'owned:{rest}'": (
            "f:1:9: broker: must be owned:PORT for the loopback interface or owned:0.0.0.0:PORT "
            "for all interfaces, with a port of 1 to 65535"
        )
        for rest in ("x", "0", "9" * 20, "9" * 5_000, "10.0.0.1", "0.0.0.0:", "0.0.0.0:188300")
    },
    "- a": "f:1:1: expected a mapping, got a list",
    "a: [": (
        "f:1:5: invalid YAML: while parsing a flow node, expected the node content, "
        "but found '<stream end>'"
    ),
    "workloads:\n  *-batch: {priority: -1}": (
        "f:2:3: invalid YAML: found undefined alias; put a name or pattern that "
        'starts with * in quotes, such as "*-batch"'
    ),
    "workloads: {*: {priority: -1}}": (
        "f:1:14: invalid YAML: while scanning an alias, expected alphabetic or "
        "numeric character, but found ':'; put a name or pattern that starts with * "
        'in quotes, such as "*-batch"'
    ),
    "a: 1\n\tb: 2": (
        "f:2:1: invalid YAML: while scanning for the next token, found character '\\t'"
        " that cannot start any token; indent YAML with spaces, not tabs"
    ),
    "a: &x [*x]": "f:1:4: YAML is nested too deeply or expands to too many values",
    "{}: 3": "f:1:1: a key must be a string, not a list or mapping",
    "a: \x01": "f: character 1 is not allowed in YAML",
    'workloads: {"shop/*": {request: {memory: 500MB}}}': (
        "f:1:42: workloads[\"shop/*\"].request.memory: '500MB' is not a valid quantity;"
        " did you mean 500M?"
    ),
    'workloads: {"shop/*": {responders: [{name: acme.io/drain, priority: 10}]}}': (
        'f:1:24: workloads["shop/*"].responders: [0].priority must be between 1000 '
        "and 100000, not 10"
    ),
    "broker: 10.0.0.1:1883": (
        "f:1:9: broker: '10.0.0.1:1883' is not a URL; did you mean mqtt://10.0.0.1:1883?"
    ),
    **{
        f"broker: '{start}18830'": (
            "f:1:9: broker: must be owned:18830 for the loopback interface or "
            "owned:0.0.0.0:18830 for all interfaces"
        )
        for start in ("Owned:", " owned:", "owned: 0.0.0.0:", "owned:127.0.0.1:", "owned:[::]:")
    },
    "broker: http://a": "f:1:9: broker: 'http' is not a supported scheme; did you mean mqtt?",
    "broker: mqtt://": (
        "f:1:9: broker: 'mqtt://' is not a valid broker URL; use one such as mqtt://host:1883"
    ),
    "broker: mqtt://me:secret@a:99999": (
        "f:1:9: broker: 'mqtt://(not shown)@a:99999' has an invalid host or port; use"
        " a URL such as mqtt://host:1883"
    ),
    "broker: mqtt://a:99999": (
        "f:1:9: broker: 'mqtt://a:99999' has an invalid host or port; use a URL such "
        "as mqtt://host:1883"
    ),
    "sources: {procPath: proc}": "f:1:21: sources.procPath: 'proc' is not an absolute path",
    "sources: {memory: {cgroup: pods}}": (
        "f:1:28: sources.memory.cgroup: 'pods' is not an absolute path"
    ),
    "sources: {intervalSeconds: 0.01}": (
        "f:1:1: sources.minimumIntervalSeconds: "
        "must be greater than 0 and not above intervalSeconds"
    ),
    "sources: {intervalSeconds: 1e999}": (
        "f:1:28: sources.intervalSeconds: '1e999' is out of range; use at most 18 digits"
    ),
    "node: a/b": "f:1:7: node: 'a/b' is not a valid topic level: the name contains /, + or #",
    "serve: ['']": "f:1:9: serve[0]: an empty pattern matches nothing",
    "hardRequesters: [mover]": (
        "f:1:18: hardRequesters[0]: 'mover' is not a valid requester; use a name such"
        " as acme.io/mover"
    ),
    "profile: kubelet\nevictionMaxPodGracePeriod: -1": (
        "f:2:28: evictionMaxPodGracePeriod: must not be negative in profile kubelet"
    ),
    "enforceNodeAllocatable: [pod]": (
        "f:1:26: enforceNodeAllocatable[0]: 'pod' is not one of none, pods, "
        "system-reserved, kube-reserved, system-reserved-compressible, "
        "kube-reserved-compressible; did you mean pods?"
    ),
    "profile: kubelet\nevictionHard: {memory.available: 'max(5%,100Mi)'}": (
        "f:2:34: evictionHard.memory.available: 'max(5%,100Mi)' is not a valid "
        "quantity; max() and min() need profile host and valid amounts, as in "
        "max(5%,100Mi)"
    ),
    "evictionHardGracePeriod: -1": "f:1:26: evictionHardGracePeriod: must not be negative",
    "settleSeconds: 1.0e+17": f"f:1:16: settleSeconds: 1e+17 {TOO_LONG}",
    "sources: {intervalSeconds: 1.0e+17}": f"f:1:28: sources.intervalSeconds: 1e+17 {TOO_LONG}",
    "evictionHardGracePeriod: 99999999999": (
        f"f:1:26: evictionHardGracePeriod: 99999999999 {TOO_LONG}"
    ),
    "evictionPressureTransitionPeriod: 99999999999999h": (
        f"f:1:35: evictionPressureTransitionPeriod: '99999999999999h' {TOO_LONG}"
    ),
    "settleSeconds: -0.5": "f:1:16: settleSeconds: must not be negative",
    "evictionPressureTransitionPeriod: 90": (
        "f:1:35: evictionPressureTransitionPeriod: '90' is not a valid duration; did you mean 90s?"
    ),
    "evictionPressureTransitionPeriod: -5s": (
        "f:1:35: evictionPressureTransitionPeriod: must not be negative"
    ),
    "evictionHard: {memory.available: 1K}": (
        "f:1:34: evictionHard.memory.available: '1K' is not a valid quantity; did you mean 1Ki?"
    ),
    "evictionHard: {memory.available: 500mb}": (
        "f:1:34: evictionHard.memory.available: '500mb' is not a valid quantity; did you mean 500M?"
    ),
    "evictionHard: {memory.available: much}": (
        "f:1:34: evictionHard.memory.available: 'much' is not a valid quantity; use a"
        " value such as 500Mi or 2G"
    ),
    "evictionHard: {memory.available: off}": (
        "f:1:34: evictionHard.memory.available: 'off' is not a valid quantity; use 0%"
        " to disable the threshold"
    ),
    "evictionHard: {memory.available: {enabled: false}}": (
        "f:1:34: evictionHard.memory.available: expected a single value, got a "
        "mapping; use 0% to disable the threshold"
    ),
    "evictionMinimumReclaim: {memory.available: {enabled: false}}": (
        "f:1:44: evictionMinimumReclaim.memory.available: expected a single value, got a mapping"
    ),
    "evictionHard: {memory.available: 101%}": (
        "f:1:34: evictionHard.memory.available: '101%' must not exceed 100% of capacity"
    ),
    "evictionHard: {memory.available: five%}": (
        "f:1:34: evictionHard.memory.available: 'five%' is not a valid percentage; "
        "use a value such as 10%"
    ),
    "evictionHard: {memory.available: -5%}": (
        "f:1:34: evictionHard.memory.available: '-5%' must not be negative"
    ),
    "evictionMinimumReclaim: {memory.available: 0%}": (
        "f:1:44: evictionMinimumReclaim.memory.available: '0%' must be greater than 0%"
    ),
    "evictionSoftGracePeriod: {memory.available: 30mins}": (
        "f:1:45: evictionSoftGracePeriod.memory.available: '30mins' is not a valid "
        "duration; did you mean 30m?"
    ),
}


def error_text(text: str) -> str:
    with pytest.raises(ConfigurationError) as caught:
        load_text(text, "f")
    return str(caught.value)


def warnings(text: str) -> list[str]:
    return [str(warning) for warning in load_text(text, "f").warnings]


@pytest.mark.parametrize(("text", "expected"), ERRORS.items(), ids=list(ERRORS))
def test_error_has_location_and_suggestion(text: str, expected: str) -> None:
    assert error_text(text) == expected


def test_all_errors_are_reported_in_file_order() -> None:
    text = "modus: act\nevictionSoft: {memory.available: -1%}\nsettleSeconds: soon\n"
    assert error_text(text).splitlines() == [
        "f:1:1: modus: unknown key; did you mean mode?",
        "f:2:34: evictionSoft.memory.available: '-1%' must not be negative",
        "f:3:16: settleSeconds: 'soon' is not a number",
    ]


def test_entry_without_name_does_not_hide_other_errors() -> None:
    text = "budgets:\n- {name: a}\n- {minAvailable: x}\nresponders:\n- {webhook: ftp://a}\n"
    both = "needs exactly one of minAvailable and maxUnavailable"
    assert error_text(text).splitlines() == [
        f"f:2:3: budgets[0]: {both}",
        "f:3:3: budgets[1].name: is missing",
        "f:3:18: budgets[1].minAvailable: 'x' is neither a number up to 10000 nor a percentage",
        "f:5:3: responders[0].name: is missing",
        "f:5:13: responders[0].webhook: must start with http:// or https://",
    ]


def test_follow_on_errors_are_suppressed() -> None:
    """A misspelt key must not also cause "empty section", nor a mistyped command "no command"."""
    text = (
        "evictionHard: {memory.avalable: 1Gi}\n"
        "reclaim: {truncateLogs: {enabled: yes, above: 1Gi}}\n"
        "responders: [{name: acme.io/drain, command: save}]\n"
    )
    with pytest.raises(ConfigurationError) as caught:
        load_text(text, "f")
    assert [str(problem.path[-1]) for problem in caught.value.problems] == [
        "memory.avalable",
        "enabled",
        "command",
    ]
    assert not caught.value.warnings


def test_a_missing_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="cannot be read: No such file or directory"):
        load(tmp_path / "absent.yaml")


def test_non_utf8_file_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "picture.yaml").write_bytes(b"mode: \xff\xfe")
    with pytest.raises(InputError, match=r"is not UTF-8 \(byte 6\)"):
        load(tmp_path / "picture.yaml")


def test_a_huge_file_is_refused() -> None:
    assert error_text("#" * (1 << 20) + "\n") == (
        "f: larger than 1048576 bytes; is this the right file?"
    )


def test_alias_expansion_is_bounded() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x, x]"]
    lines += [
        f"a{level}: &a{level} [{', '.join([f'*a{level - 1}'] * 10)}]" for level in range(1, 9)
    ]
    assert "YAML is nested too deeply or expands to too many values" in error_text("\n".join(lines))


def test_unreadable_secret_file_raises_host_error(tmp_path: Path) -> None:
    with pytest.raises(HostError, match="environment EVICTD_BROKERPASSWORD_FILE: cannot read"):
        load_text("", "f", variables={"EVICTD_BROKERPASSWORD_FILE": str(tmp_path / "no")})


NO_GRACE = "has no grace period; add one for this signal to evictionSoftGracePeriod"
MISPLACED = "is a signal; did you mean evictionHard?"
ALWAYS_MET = (
    "100Mi is 104857600 inodes, more than most hosts have, so the threshold would"
    " always be met; did you mean 5%?"
)
MERGE_HINT = "set mergeDefaultEvictionSettings: true to keep them"
KUBELET_HINT = "list them here too to keep them"

REAL_FILES = {
    "kubelet-misindented-disk-signals.yaml": (
        f"error 8:1: nodefs.available: nodefs.available {MISPLACED}\n"
        f"error 9:1: nodefs.inodesFree: nodefs.inodesFree {MISPLACED}\n"
        f"error 10:1: imagefs.available: imagefs.available {MISPLACED}\n"
        "warning 6:1: evictionHard: disables the default thresholds nodefs.available "
        "10%, nodefs.inodesFree 5%, imagefs.available 15%, imagefs.inodesFree 5%; "
        f"{KUBELET_HINT}"
    ),
    "kubelet-flags-soft-without-grace.txt": (
        f"error 2:56: evictionSoft.nodefs.available: {NO_GRACE}\n"
        f"error 2:78: evictionSoft.imagefs.available: {NO_GRACE}\n"
        f"error 2:100: evictionSoft.nodefs.inodesFree: {NO_GRACE}\n"
        "warning 1:1: evictionHard: disables the default thresholds "
        f"imagefs.inodesFree 5%; {KUBELET_HINT}\n"
        "warning 2:56: evictionSoft.nodefs.available: 50% is the amount that must "
        "stay free, so the threshold is met at only 50% usage\n"
        "warning 2:78: evictionSoft.imagefs.available: 50% is the amount that must "
        "stay free, so the threshold is met at only 50% usage"
    ),
    "kubelet-soft-means-free-not-used.yaml": (
        f"error 7:22: evictionSoft.imagefs.available: {NO_GRACE}\n"
        f"error 8:21: evictionSoft.memory.available: {NO_GRACE}\n"
        f"error 9:21: evictionSoft.nodefs.available: {NO_GRACE}\n"
        f"error 10:22: evictionSoft.nodefs.inodesFree: {NO_GRACE}\n"
        "warning 1:1: evictionHard: disables the default thresholds "
        "psi.memory.full.avg10 60%, psi.workload.starved 75%, "
        f"imagefs.inodesFree 5%, pid.available 5%; {MERGE_HINT}\n"
        "warning 7:22: evictionSoft.imagefs.available: 70% is the amount that must "
        "stay free, so the threshold is met at only 30% usage\n"
        "warning 9:21: evictionSoft.nodefs.available: 70% is the amount that must "
        "stay free, so the threshold is met at only 30% usage\n"
        "warning 10:22: evictionSoft.nodefs.inodesFree: 5% is not above the hard "
        "threshold 5%, which triggers first"
    ),
    "kubelet-flags-missing-percent-sign.txt": (
        "warning 2:1: evictionSoft: evictionMaxPodGracePeriod is 0, so even a soft "
        "eviction gives a workload only 1 s to stop\n"
        "warning 2:122: evictionSoft.imagefs.inodesFree: is 14 inodes; did you mean "
        "14%?\n"
        "warning 4:122: evictionHard.imagefs.inodesFree: is 10 inodes; did you mean "
        "10%?"
    ),
    "kubelet-inodes-as-bytes.yaml": (
        f"warning 5:23: evictionHard.nodefs.inodesFree: {ALWAYS_MET}\n"
        f"warning 7:24: evictionHard.imagefs.inodesFree: {ALWAYS_MET}"
    ),
    "kubelet-only-memory-set.yaml": (
        "warning 1:1: evictionHard: disables the default thresholds "
        "psi.memory.full.avg10 60%, psi.workload.starved 75%, "
        "nodefs.available min(10%,20Gi), nodefs.inodesFree"
        " 5%, imagefs.available min(10%,20Gi), imagefs.inodesFree 5%, "
        f"pid.available 5%; {MERGE_HINT}"
    ),
    "kubelet-transition-zero.yaml": (
        "warning 13:5: evictionSoft: evictionMaxPodGracePeriod is 0, so even a soft "
        "eviction gives a workload only 1 s to stop\n"
        "warning 25:39: evictionPressureTransitionPeriod: 0s is treated as 5m0s, as "
        "in the kubelet"
    ),
}


@pytest.mark.parametrize("name", REAL_FILES)
def test_real_world_file_gets_expected_diagnostics(name: str) -> None:
    assert diagnose_fixture(name) == REAL_FILES[name]


def diagnose_fixture(name: str, *, kubelet: bool = False) -> str:
    """Return a fixture file's errors and warnings, one per line."""
    text = (FIXTURES / name).read_text()
    try:
        loaded = load_text(text, name, kubelet=kubelet)
    except ConfigurationError as error:
        lines = [f"error {problem}" for problem in error.problems]
        reported = error.warnings
    else:
        lines, reported = [], loaded.warnings
    lines += [f"warning {warning}" for warning in reported]
    return "\n".join(lines).replace(f"{name}:", "")


def test_every_kubelet_fixture_is_covered() -> None:
    assert {path.name for path in FIXTURES.glob("kubelet-*")} == set(REAL_FILES)


WITH_KUBELET_OPTION = {
    "kubelet-only-memory-set.yaml": (
        "warning 1:1: evictionHard: disables the default thresholds nodefs.available "
        "10%, nodefs.inodesFree 5%, imagefs.available 15%, imagefs.inodesFree 5%; "
        f"{KUBELET_HINT}"
    ),
    "kubelet-soft-means-free-not-used.yaml": REAL_FILES[
        "kubelet-soft-means-free-not-used.yaml"
    ].replace(
        "psi.memory.full.avg10 60%, psi.workload.starved 75%, "
        f"imagefs.inodesFree 5%, pid.available 5%; {MERGE_HINT}",
        f"imagefs.inodesFree 5%; {KUBELET_HINT}",
    ),
}
"""Expected diagnostics for files without a `kind` when loaded as kubelet files."""


@pytest.mark.parametrize("name", WITH_KUBELET_OPTION)
def test_kubelet_option_applies_to_file_without_kind(name: str) -> None:
    assert diagnose_fixture(name, kubelet=True) == WITH_KUBELET_OPTION[name]


def test_empty_hard_thresholds_cause_warning() -> None:
    assert warnings("evictionHard: {}") == [
        "f:1:1: evictionHard: is empty, which disables all hard thresholds"
    ]


def test_hundred_percent_causes_warning() -> None:
    assert "f:2:21: evictionHard.nodefs.available: 100% disables the threshold; " in "".join(
        warnings("evictionHard:\n  nodefs.available: 100%")
    )


def test_grace_period_without_threshold_causes_warning() -> None:
    (warning,) = warnings("evictionSoftGracePeriod: {memory.available: 30s}")
    assert warning.endswith(
        "memory.available: has no effect because evictionSoft has no threshold for this signal"
    )


def test_unknown_variable_causes_warning() -> None:
    loaded = load_text("", "f", variables={"EVICTD_MODUS": "act", "PATH": "/bin"})
    assert [str(warning) for warning in loaded.warnings] == [
        "environment EVICTD_MODUS: unknown variable; did you mean EVICTD_MODE?"
    ]
