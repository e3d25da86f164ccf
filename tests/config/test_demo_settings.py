"""Which nodes get the demo settings."""

from pathlib import Path

import msgspec
import pytest

from evictd.config import load_text, rules_for, rules_of
from evictd.config.profiles import SHIPPED_DEMO_ENTRY
from evictd.core.compiled_config import Mode
from evictd.core.demo_node_detection import SIMULATED_MACHINE, NodeKind, node_kind
from evictd_schemas.configuration import Configuration

SHIPPED = (Path(__file__).parents[2] / "deploy/evictd.yaml").read_text()
RELEASED = """
serve: ["demo-*"]
nodes:
  - {match: demo-*, mode: act, profile: kubelet, candidates: all,
     evictionHard: {memory.available: 500Mi}}
"""
FILES = {"shipped": SHIPPED, "released": RELEASED, "none": "{}"}


def parse(text: str) -> Configuration:
    return msgspec.yaml.decode(text, type=Configuration)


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


def test_top_level_thresholds_replace_the_built_in_demo_settings() -> None:
    configuration = parse("evictionHard: {memory.available: 1Gi}")
    assert rules_of(configuration, "demo-1", NodeKind.DEMO) == rules_of(configuration, "demo-1")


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
