"""Which nodes get the demo settings."""

import textwrap
from pathlib import Path

import msgspec
import pytest

from evictd.config import load_text, rules_for, rules_of
from evictd.config.compile import offline_rules_of, settings_of
from evictd.config.demo_defaults import SHIPPED_DEMO_ENTRY
from evictd.interfaces.views.configuration.effective import list_settings
from evictd.messages.demo_detection import SIMULATED_MACHINE, TRY_IT_NODE, NodeKind, node_kind
from evictd_schemas.configuration import Configuration
from evictd_schemas.values.decision import Mode

SHIPPED = (Path(__file__).parents[3] / "deploy/evictd.yaml").read_text()
RELEASED = """
serve: ["demo-*"]
nodes:
  - {match: demo-*, mode: act, profile: kubelet, candidates: all,
     evictionHard: {memory.available: 500Mi}}
"""
FILES = {"shipped": SHIPPED, "released": RELEASED, "none": "{}"}


def parse(text: str) -> Configuration:
    return load_text(text, "evictd.yaml").configuration


@pytest.mark.parametrize("file", FILES)
def test_shipped_entry_stands_for_the_built_in_settings(file: str) -> None:
    assert parse(SHIPPED).nodes == (SHIPPED_DEMO_ENTRY,)
    rules = rules_of(parse(FILES[file]), "demo-1", NodeKind.DEMO)
    assert rules == rules_of(Configuration(), "demo-1", NodeKind.DEMO)
    assert {"nodefs.available", "pid.available"} < {item.signal for item in rules.thresholds}


def test_edited_entry_has_only_its_own_thresholds() -> None:
    rules = rules_of(parse(SHIPPED.replace("500Mi", "1Gi")), "demo-1", NodeKind.DEMO)
    assert "nodefs.available" not in {item.signal for item in rules.thresholds}


@pytest.mark.parametrize("threshold", ["500Mi", "1Gi"])
@pytest.mark.parametrize("file", FILES)
def test_real_hosts_never_get_demo_settings(file: str, threshold: str) -> None:
    configuration = parse(FILES[file].replace("500Mi", threshold))
    ordinary = msgspec.structs.replace(rules_of(Configuration(), "server"), node="demo-server")
    assert rules_of(configuration, "demo-server") == ordinary
    assert rules_for(configuration, "demo-server", "demo-server", NodeKind.DEMO) == ordinary
    assert rules_for(configuration, "other", "demo-server", NodeKind.HOST) is None
    by_name = msgspec.structs.replace(configuration, serve=("demo-server",))
    assert rules_for(by_name, "other", "demo-server", NodeKind.HOST) == ordinary


@pytest.mark.parametrize("file", FILES)
@pytest.mark.parametrize("machines", [[], [SIMULATED_MACHINE]])
def test_stops_are_simulated_unless_a_simulator_runs(file: str, machines: list[str]) -> None:
    rules = rules_of(parse(FILES[file]), "demo-1", node_kind("demo-1", machines))
    assert (rules.mode, rules.simulated) == (Mode.ACT, not machines)


def test_restrictive_entry_still_protects_a_real_host() -> None:
    configuration = parse("{mode: act, nodes: [{match: demo-*, mode: observe, candidates: all}]}")
    assert rules_of(configuration, "demo-server").mode is Mode.OBSERVE


def demo_settings(text, node="demo-7"):
    return msgspec.to_builtins(settings_of(parse(text), node, NodeKind.DEMO))


HOST_ONLY = "mode: observe\ncandidates: labelled\n"
ADDITIONS = [
    "evictionPressureTransitionPeriod: 8s",
    "evictionMinimumReclaim: {memory.available: 100Mi}",
    "evictionSoft: {memory.available: 1Gi}\nevictionSoftGracePeriod: {memory.available: 5s}",
]


@pytest.mark.parametrize("setting", ADDITIONS)
def test_setting_replaces_only_its_own_built_in_value(setting):
    in_entry = SHIPPED + textwrap.indent(setting, "    ")
    for text in (HOST_ONLY + setting, HOST_ONLY + SHIPPED + setting, HOST_ONLY + in_entry):
        assert demo_settings(text) == demo_settings("{}") | msgspec.yaml.decode(setting)
        assert rules_of(parse(text), "demo-7", NodeKind.DEMO).simulated


@pytest.mark.parametrize(
    ("file", "value", "expected"),
    [("", "1Gi", "1Gi"), ("", "max(5%,100Mi)", "500Mi"), (SHIPPED, "1Gi", "500Mi")],
    ids=["plain", "expression of the host profile", "entry wins"],
)
def test_top_level_hard_threshold_affects_only_its_signal(file, value, expected):
    hard = demo_settings(f"{file}evictionHard: {{memory.available: '{value}'}}")["evictionHard"]
    assert hard == demo_settings("{}")["evictionHard"] | {"memory.available": expected}


@pytest.mark.parametrize("file", ["", SHIPPED], ids=["no entry", "shipped"])
@pytest.mark.parametrize("setting", [*ADDITIONS, "profile: host", "evictionHard: {}"])
def test_walkthrough_node_ignores_the_top_level(file, setting):
    assert demo_settings(file + setting, TRY_IT_NODE) == demo_settings("{}", TRY_IT_NODE)


def test_added_signal_leaves_the_walkthrough_node_its_others():
    text = SHIPPED + "    evictionMinimumReclaim: {memory.available: 200Mi}"
    assert demo_settings(text, TRY_IT_NODE)["evictionMinimumReclaim"] == {
        "memory.available": "200Mi",
        "nodefs.available": "5Gi",
    }


@pytest.mark.parametrize("node", ["demo-7", TRY_IT_NODE])
def test_own_entry_applies_as_written(node):
    text = HOST_ONLY + "settleSeconds: 3\nnodes: [{match: demo-*, demo: true, mode: dry-run}]"
    assert demo_settings(text, node) == {"mode": "dry-run", "candidates": "all", "settleSeconds": 3}


def test_entry_without_the_demo_flag_simulates_nothing():
    configuration = parse("nodes: [{match: '*', settleSeconds: 3}]")
    assert rules_of(configuration, "demo-7", NodeKind.DEMO) == rules_of(configuration, "demo-7")


def test_file_is_evaluated_with_the_hosts_settings_if_there_are_any():
    configuration = parse("evictionHard: {memory.available: 1Gi}")
    rules = offline_rules_of(configuration, "demo-1", NodeKind.DEMO)
    assert rules == rules_of(configuration, "demo-1")
    assert offline_rules_of(parse(HOST_ONLY), "demo-1", NodeKind.DEMO).mode is Mode.ACT


def test_each_value_is_shown_with_its_origin():
    loaded = load_text(HOST_ONLY + "evictionHard: {memory.available: 1Gi}", "evictd.yaml")
    origins = {row.value: row.origin for row in list_settings(loaded, "demo-7", NodeKind.DEMO)}
    assert origins["1Gi"].startswith("evictd.yaml:3")
    assert origins["act"] == origins["15%"] == "default for demo nodes"


@pytest.mark.parametrize(
    "setting",
    [
        "thresholds: [{name: workload-starved, signal: psi.workload.starved, below: 0%}]",
        "evictionSoft: {swap.available: 10%}\nevictionSoftGracePeriod: {swap.available: 1m}",
    ],
)
def test_demo_entry_causes_no_warning_about_the_hosts_settings(setting: str) -> None:
    assert not load_text(f"{SHIPPED}\n{setting}", "evictd.yaml").warnings
    assert load_text(
        f"nodes: [{{match: edge-*, profile: kubelet}}]\n{setting}", "evictd.yaml"
    ).warnings
