"""Defaults, precedence, node overrides and the resulting rules."""

import ast
import inspect
from itertools import pairwise
from pathlib import Path

import msgspec
import pytest

from evictd.config import ConfigurationError, load, load_text, rules_for, rules_of, served_patterns
from evictd.config.profiles import HOST_DEFAULTS, KUBELET_DEFAULTS, default_state_directory
from evictd.core.compiled_config import HOST, KUBELET, Rules
from evictd_schemas import configuration as structs
from evictd_schemas.configuration import Configuration
from evictd_schemas.values.decision import Candidates, Mode

ROOT = Path(__file__).parents[3]


def load_rules(text: str, node: str = "here") -> Rules:
    return rules_of(load_text(text, "f").configuration, node)


def format_thresholds(node_rules: Rules) -> list[str]:
    return [
        f"{item.signal}<{item.value.text}"
        + (f"/{item.grace_seconds:g}s" if item.grace_seconds else "")
        for item in node_rules.thresholds
    ]


def test_default_reclaim_steps_depend_on_profile() -> None:
    assert load_rules("").reclaim_steps == ("danglingImages", "buildCache")
    assert load_rules("profile: kubelet").reclaim_steps is None


def test_host_defaults() -> None:
    assert msgspec.to_builtins(HOST_DEFAULTS) == {
        "mode": "observe",
        "profile": "host",
        "candidates": "labelled",
        "evictionPressureTransitionPeriod": "5m0s",
        "evictionMaxPodGracePeriod": -1,
        "evictionHardGracePeriod": 10,
        "settleSeconds": 1,
        "mergeDefaultEvictionSettings": False,
        "enforceNodeAllocatable": (),
        "localStorageCapacityIsolation": True,
        "hardRequesters": (
            "evictd.io/node-pressure",
            "evictd.io/local-storage",
            "evictd.io/restart-above",
        ),
    }
    assert format_thresholds(load_rules("")) == [
        "memory.available<min(max(5%,100Mi),10%,4Gi)",
        "psi.memory.full.avg10<60%",
        "psi.workload.starved<75%",
        "memory.available<min(max(2%,20Mi),4%,1Gi)",
        "nodefs.available<min(10%,20Gi)",
        "nodefs.inodesFree<5%",
        "imagefs.available<min(10%,20Gi)",
        "imagefs.inodesFree<5%",
        "containerfs.available<min(10%,20Gi)",
        "containerfs.inodesFree<5%",
        "pid.available<5%",
        "memory.available<min(max(10%,200Mi),20%,16Gi)/30s",
        "memory.available<min(max(10%,200Mi),20%,16Gi)/10s",
        "memory.available<min(max(10%,200Mi),20%,16Gi)/10s",
        "memory.available<min(max(3%,30Mi),6%,2Gi)/10s",
    ]


def test_kubelet_defaults() -> None:
    assert msgspec.to_builtins(KUBELET_DEFAULTS) == {
        "mode": "observe",
        "profile": "kubelet",
        "candidates": "all",
        "evictionPressureTransitionPeriod": "5m0s",
        "evictionMaxPodGracePeriod": 0,
        "evictionHardGracePeriod": 1,
        "settleSeconds": 0,
        "mergeDefaultEvictionSettings": False,
        "enforceNodeAllocatable": ("pods",),
        "localStorageCapacityIsolation": True,
        "hardRequesters": (
            "evictd.io/node-pressure",
            "evictd.io/local-storage",
            "evictd.io/restart-above",
        ),
    }
    assert format_thresholds(load_rules("profile: kubelet")) == [
        "memory.available<100Mi",
        "nodefs.available<10%",
        "nodefs.inodesFree<5%",
        "imagefs.available<15%",
        "imagefs.inodesFree<5%",
        "allocatableMemory.available<100Mi",
    ]


def test_process_defaults() -> None:
    assert msgspec.to_builtins(Configuration()) == {}
    result = load_text("", "f").configuration
    assert (result.broker, result.node, result.serve, result.nodes) == (None, None, None, ())
    assert result.sources.interval_seconds == 10.0


def test_default_mode_is_observe() -> None:
    result = load_rules("")
    assert (result.mode, result.profile, result.candidates) == (
        Mode.OBSERVE,
        HOST,
        Candidates.LABELLED,
    )


def test_host_memory_thresholds_are_composite() -> None:
    """Low memory counts only if swap is low or absent, or tasks stall."""
    memory, stall, *_ = load_rules("").thresholds
    assert [(part.signal, part.met_when_absent) for part in memory.any_of] == [
        ("swap.available", True),
        ("psi.memory.full.avg10", False),
    ]
    assert stall.sustained_seconds == 10
    assert [(part.signal, part.met_when_absent) for part in stall.all_of] == [
        ("memory.available", False),
    ]


def test_one_hard_threshold_replaces_all_defaults() -> None:
    assert format_thresholds(load_rules("profile: kubelet\nevictionHard: {pid.available: 5%}")) == [
        "pid.available<5%"
    ]
    assert format_thresholds(load_rules("evictionHard: {pid.available: 1%}")) == [
        "pid.available<1%",
        "memory.available<min(max(10%,200Mi),20%,16Gi)/30s",
    ]


def test_defaults_are_merged_on_request() -> None:
    merge = "mergeDefaultEvictionSettings: true\n"
    assert format_thresholds(
        load_rules(merge + "profile: kubelet\nevictionHard: {nodefs.available: 5%}")
    ) == [
        "memory.available<100Mi",
        "nodefs.available<5%",
        "nodefs.inodesFree<5%",
        "imagefs.available<15%",
        "imagefs.inodesFree<5%",
        "allocatableMemory.available<100Mi",
    ]
    assert "pid.available<1%" in format_thresholds(
        load_rules(merge + "evictionHard: {pid.available: 1%}")
    )
    assert "nodefs.inodesFree<5%" in format_thresholds(
        load_rules(merge + "evictionHard: {pid.available: 1%}")
    )


def test_max_and_min_require_host_profile() -> None:
    text = "evictionHard: memory.available<max(3%,50Mi),nodefs.available<min(10%,20Gi)"
    assert format_thresholds(load_rules(text))[:2] == [
        "memory.available<max(3%,50Mi)",
        "nodefs.available<min(10%,20Gi)",
    ]
    with pytest.raises(ConfigurationError, match="is not a valid quantity"):
        load_rules(f"profile: kubelet\n{text}")


@pytest.mark.parametrize("profile", ["host", "kubelet"])
def test_zero_percent_disables_threshold(profile: str) -> None:
    result = load_rules(
        f"profile: {profile}\nmergeDefaultEvictionSettings: true\n"
        "evictionHard: {nodefs.inodesFree: 0%}"
    )
    assert "nodefs.inodesFree" not in {threshold.signal for threshold in result.thresholds}


def test_soft_threshold_has_grace_period_and_minimum_reclaim() -> None:
    result = load_rules(
        "evictionSoft: {memory.available: 1Gi}\n"
        "evictionSoftGracePeriod: {memory.available: 1m30s}\n"
        "evictionMinimumReclaim: {memory.available: 200Mi}\n"
        "evictionHard: {}\n"
    )
    (threshold,) = result.thresholds
    assert threshold.grace_seconds == 90
    assert threshold.minimum_reclaim is not None
    assert threshold.minimum_reclaim.text == "200Mi"


def test_every_node_setting_reaches_the_rules() -> None:
    result = load_rules(
        "mode: act\nprofile: kubelet\ncandidates: labelled\n"
        "evictionPressureTransitionPeriod: 30s\nevictionMaxPodGracePeriod: 60\n"
        "evictionHardGracePeriod: 3\nsettleSeconds: 2.5\n"
        "localStorageCapacityIsolation: false\nhardRequesters: [acme.io/mover]\n"
    )
    assert result == Rules(
        node="here",
        mode=Mode.ACT,
        profile=msgspec.structs.replace(KUBELET, hard_grace_seconds=3, settle_seconds=2.5),
        candidates=Candidates.LABELLED,
        thresholds=result.thresholds,
        transition_seconds=30,
        maximum_pod_grace_seconds=60,
        local_storage_capacity_isolation=False,
        hard_requesters=("acme.io/mover",),
    )


def test_a_zero_transition_period_means_the_default() -> None:
    assert load_rules("evictionPressureTransitionPeriod: 0s").transition_seconds == 300


def test_first_matching_node_entry_has_highest_precedence() -> None:
    text = (
        "mode: observe\n"
        "nodes:\n"
        "- {match: demo-*, mode: act, evictionHard: {memory.available: 500Mi}}\n"
        "- {match: '*', mode: dry-run}\n"
    )
    loaded = load_text(text, "f", variables={"EVICTD_MODE": "observe"}, flags={"mode": "observe"})
    modes = {node: rules_of(loaded.configuration, node).mode for node in ("demo-1", "edge-7")}
    assert modes == {"demo-1": Mode.ACT, "edge-7": Mode.DRY_RUN}


def test_node_entry_inherits_top_level_settings() -> None:
    text = "evictionMaxPodGracePeriod: 7\nnodes: [{match: demo-*, mode: act}]"
    assert load_rules(text, "demo-1").maximum_pod_grace_seconds == 7


LAYERS = [
    # file, environment, flag, mode, its origin
    (None, None, None, None, None),
    ("act", None, None, "act", "f:1:7"),
    ("act", "dry-run", None, "dry-run", "environment EVICTD_MODE"),
    ("act", "dry-run", "observe", "observe", "flag --mode"),
    (None, "dry-run", None, "dry-run", "environment EVICTD_MODE"),
    (None, None, "observe", "observe", "flag --mode"),
    ("act", "", None, "act", "f:1:7"),
]


@pytest.mark.parametrize(("file", "variable", "flag", "mode", "origin"), LAYERS)
def test_flags_override_environment_which_overrides_file(
    file: str | None, variable: str | None, flag: str | None, mode: str | None, origin: str | None
) -> None:
    loaded = load_text(
        f"mode: {file}" if file else "",
        "f",
        variables={} if variable is None else {"EVICTD_MODE": variable},
        flags={"mode": flag},
    )
    location = loaded.locations.get(("mode",))
    assert loaded.configuration.mode == mode
    assert (None if location is None else str(location)) == origin


def test_environment_can_set_every_value_type(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("correct horse\n")
    result = load_text(
        "",
        "f",
        variables={
            "EVICTD_NODE": "edge-7",
            "EVICTD_EVICTIONHARD": "memory.available<500Mi, pid.available < 5%,",
            "EVICTD_EVICTIONSOFTGRACEPERIOD": "memory.available=30s",
            "EVICTD_SERVE": "demo-*, edge-*",
            "EVICTD_SETTLESECONDS": "2.5",
            "EVICTD_SOURCES": "{procPath: /host/proc}",
            "EVICTD_BROKERPASSWORD_FILE": str(secret),
        },
    ).configuration
    assert result.node == "edge-7"
    assert result.eviction_hard is not None
    assert msgspec.to_builtins(result.eviction_hard) == {
        "memory.available": "500Mi",
        "pid.available": "5%",
    }
    assert result.serve == ("demo-*", "edge-*")
    assert result.settle_seconds == 2.5
    assert result.sources.proc_path == "/host/proc"
    assert result.broker_password == "correct horse"  # noqa: S105 - a test value


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", ("demo-*",)),
        ("broker: owned:1884", ("demo-*",)),
        ("broker: mqtt://127.0.0.1:1883", ("demo-*",)),
        ("broker: mqtt://localhost", ("demo-*",)),
        ("broker: 'mqtt://[::1]:1883'", ("demo-*",)),
        ("broker: mqtt://bus:1883", ()),
        ("broker: mqtt://bus:1883\nserve: [edge-*]", ("edge-*",)),
        ("serve: []", ()),
    ],
)
def test_demo_nodes_are_served_by_default_only_on_loopback(
    text: str, expected: tuple[str, ...]
) -> None:
    assert tuple(served_patterns(load_text(text, "f").configuration)) == expected


def test_unserved_remote_node_has_no_rules() -> None:
    result = load_text("serve: [edge-*]", "f").configuration
    assert rules_for(result, "home", "home") is not None
    assert rules_for(result, "home", "edge-7") is not None
    assert rules_for(result, "home", "demo-1") is None


def test_kubelet_file_selects_profile_and_ignores_unrelated_keys() -> None:
    result = load_text(
        "kind: KubeletConfiguration\napiVersion: kubelet.config.k8s.io/v1beta1\n"
        "podPidsLimit: -1\nauthentication: {anonymous: {enabled: false}}\n"
        "evictionHard: {memory.available: 200Mi}\n",
        "f",
    ).configuration
    assert rules_of(result, "here").profile == KUBELET
    assert format_thresholds(rules_of(result, "here"))[0] == "memory.available<200Mi"


def test_shipped_file_acts_only_on_demo_nodes() -> None:
    loaded = load(ROOT / "deploy" / "evictd.yaml")
    here = rules_of(loaded.configuration, "some-host")
    demo = rules_for(loaded.configuration, "some-host", "demo-1")
    assert demo is not None
    assert (here.mode, here.profile) == (Mode.OBSERVE, HOST)
    assert (demo.mode, demo.profile, demo.candidates) == (Mode.ACT, KUBELET, Candidates.ALL)
    assert format_thresholds(demo)[0] == "memory.available<500Mi"
    assert served_patterns(loaded.configuration) == ("demo-*",)
    assert loaded.warnings == ()


def field_docstrings() -> list[tuple[str, str]]:
    """Return the name and docstring of every configuration field."""
    module = ast.parse(inspect.getsource(structs))
    result = []
    for struct in (node for node in module.body if isinstance(node, ast.ClassDef)):
        for step, after in pairwise([*struct.body, ast.Pass()]):
            if isinstance(step, ast.AnnAssign):
                text = getattr(getattr(after, "value", None), "value", "")
                result.append((f"{struct.name}.{ast.unparse(step.target)}", " ".join(text.split())))
    return result


def test_every_field_has_a_docstring() -> None:
    texts = field_docstrings()
    assert len(texts) > 40
    assert not [name for name, text in texts if not text]


def test_default_state_directory_depends_on_user(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    assert default_state_directory() == Path("/var/lib/evictd")
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    monkeypatch.setenv("HOME", "/home/ada")
    assert default_state_directory() == Path("/home/ada/.local/state/evictd")
