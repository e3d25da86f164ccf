"""`evictd record`, `rank` and `explain` on a real broker."""

import asyncio
import os
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest
from tests.integration.doctor_runs import run_cli

from evictd.client import connect
from evictd.config import load_text, rules_of
from evictd.core.time import Now
from evictd.core.workloads.pods import pod_reference
from evictd.interfaces.simulation.recording import read_recording
from evictd.interfaces.simulation.replay import replay
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, ObservationUpdate
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.state import EvictorState
from evictd.workers.evaluator.step import evaluate
from evictd.workers.evictor.step import decide
from evictd_schemas import (
    Decision,
    DiskDecline,
    DiskGrowth,
    Observation,
    OperatorCommand,
    Pressure,
    SignalReading,
    topics,
)
from lab.mosquitto import Mosquitto

NODE = "reading-1"
FULL_DISK_NODE = "reading-2"
CONFIGURATION = "profile: kubelet\nevictionHard: {memory.available: 500Mi}\n"
OBSERVATION = {
    "node": NODE,
    "time": "2026-11-30T08:00:00Z",
    "sequence": 1,
    "signals": {"memory.available": {"available": 400 << 20, "capacity": 4 << 30}},
    "pods": [
        {
            "namespace": "shop",
            "name": name,
            "uid": f"00000000-0000-4000-8000-00000000000{number}",
            "stats": {"memory": {"workingSetBytes": (number + 1) * 300 << 20}},
        }
        for number, name in enumerate(("web", "batch"))
    ],
}


def evictd(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run an evictd subcommand in a subprocess."""
    return subprocess.run(
        [sys.executable, "-m", "evictd", *arguments, "--config", "evictd.yaml"],
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
        cwd=directory,
        env={"PATH": os.environ["PATH"], "HOME": str(directory)},
    )


def build_messages() -> tuple[Observation, Pressure, Decision]:
    """Return the messages that the node's collector, evaluator and evictor would publish."""
    rules = rules_of(load_text(CONFIGURATION, "c").configuration, NODE)
    now = Now(boot_seconds=1.0, utc=datetime(2026, 11, 30, 8, tzinfo=UTC))
    observation = msgspec.convert(OBSERVATION, Observation)
    _, effects = evaluate(rules, EvaluatorState(), ObservationUpdate(observation=observation), now)
    pressure = next(effect.message for effect in effects if hasattr(effect, "message"))
    pressure = msgspec.structs.replace(pressure, epoch=1, rev=1)
    _, effects = decide(
        rules, EvictorState(), PressureUpdate(pressure=pressure, observation=observation), now
    )
    decision = next(
        effect.message
        for effect in effects
        if isinstance(getattr(effect, "message", None), Decision)
    )
    return observation, pressure, msgspec.structs.replace(decision, epoch=1, rev=1)


async def publish(broker: str) -> None:
    """Publish the node's state and an operator's hold on `shop/batch`."""
    observation, pressure, decision = build_messages()
    async with connect(broker, NODE) as cache:
        cache.publish(topics.OBSERVATION, observation, NODE)
        cache.publish(topics.PRESSURE, pressure, NODE)
        cache.publish(topics.DECISION, decision, NODE)
        hold = OperatorCommand(verb="Hold", target="shop/batch", include_hard=True)
        cache.publish(topics.OPERATOR_COMMAND, hold, NODE, domain="acme.io", key="ops", name="keep")


def test_a_node_on_the_bus_is_ranked_explained_and_recorded(
    broker: Mosquitto, tmp_path: Path
) -> None:
    """The CLI honours an operator's hold, as the evictor does."""
    (tmp_path / "evictd.yaml").write_text(CONFIGURATION)
    flags = ("--broker", broker.url, "--node", NODE)
    asyncio.run(publish(broker.url))
    ranked = evictd(tmp_path, "rank", *flags)
    assert (ranked.returncode, ranked.stderr) == (0, "")
    assert ranked.stdout.splitlines()[0] == (
        f"{NODE}: memory.available is 400Mi of 4Gi; MemoryPressure"
    )
    assert [line.split()[1:3] for line in ranked.stdout.splitlines() if line[1:2] == "."] == [
        ["shop/web", "Next"],
    ]
    explained = evictd(tmp_path, "explain", "web", *flags)
    assert (
        "shop/web is evicted first for memory.available. shop/batch would go before it"
        in explained.stdout
    )
    recorded = evictd(tmp_path, "record", "r.jsonl", *flags, "--seconds", "0.1")
    assert recorded.returncode == 0, recorded.stderr
    lines = read_recording(tmp_path / "r.jsonl").lines
    assert {topics.OBSERVATION.at(NODE), topics.DECISION.at(NODE)} <= {line.topic for line in lines}
    assert all(line.is_retained for line in lines)
    assert replay(read_recording(tmp_path / "r.jsonl")).differences == ()


async def publish_full_disk(broker: str) -> None:
    """Publish a nearly full disk and a Decision that attributes the growth to `batch`."""
    observation = msgspec.convert({**OBSERVATION, "node": FULL_DISK_NODE}, Observation)
    signals = {"nodefs.available": SignalReading(available=1 << 30, capacity=16 << 30)}
    observation = msgspec.structs.replace(observation, signals=signals)
    growth = DiskGrowth(
        pod=pod_reference(next(pod for pod in observation.pods or () if pod.name == "batch")),
        grown=1 << 30,
        sustained=2 << 30,
        seconds=64,
        per_second=16 << 20,
        lost=1 << 30,
        left=1 << 30,
        latest_seconds=64,
        latest_per_second=16 << 20,
        latest_lost_per_second=16 << 20,
    )
    loss = DiskDecline(
        signal="nodefs.available", lost=1 << 30, seconds=64, unattributed=0, growing=(growth,)
    )
    decision = Decision(
        node=FULL_DISK_NODE,
        time=observation.time,
        sequence=1,
        mode="act",
        action="None",
        reason="",
        losses=(loss,),
    )
    async with connect(broker, FULL_DISK_NODE) as cache:
        cache.publish(topics.OBSERVATION, observation, FULL_DISK_NODE)
        cache.publish(topics.DECISION, decision, FULL_DISK_NODE)


def test_disk_ranking_uses_growth_measured_by_evictor(broker: Mosquitto, tmp_path: Path) -> None:
    """Growth cannot be derived from a single observation, so it is read from the Decision."""
    (tmp_path / "evictd.yaml").write_text("candidates: all\n")
    asyncio.run(publish_full_disk(broker.url))
    flags = (
        "--broker",
        broker.url,
        "--node",
        FULL_DISK_NODE,
        "--signal",
        "nodefs.available",
    )
    ranked = evictd(tmp_path, "rank", *flags)
    assert (ranked.returncode, ranked.stderr) == (0, "")
    rows = [line.split() for line in ranked.stdout.splitlines() if line[1:2] == "."]
    assert {(row[1], row[2], row[-1]) for row in rows} == {
        ("shop/batch", "Next", "16Mi/s"),
        ("shop/web", "Candidate", "-"),
    }


def test_unobserved_node_is_not_found(broker: Mosquitto, tmp_path: Path) -> None:
    (tmp_path / "evictd.yaml").write_text(CONFIGURATION)
    for subcommand in ("rank", "status"):
        result = evictd(tmp_path, subcommand, "--broker", broker.url, "--node", "nowhere")
        assert (result.returncode, result.stdout) == (4, "")
        assert "evictd: no observation for node nowhere" in result.stderr


@pytest.mark.parametrize("command", ["rank", "explain web", "get nodes"])
def test_command_exits_with_5_if_no_broker_was_ever_started(tmp_path, command):
    subcommand, *arguments = command.split()

    result = run_cli(tmp_path, *arguments, subcommand=subcommand)

    assert result.returncode == 5
    assert "has not yet started a broker" in result.stderr


def test_rank_uses_the_broker_that_client_config_saved(broker, tmp_path):
    saved = run_cli(tmp_path, "--broker", broker.url, subcommand="client-config")
    assert saved.returncode == 0, saved.stderr

    result = run_cli(tmp_path, "--node", "nowhere", subcommand="rank")

    assert (result.returncode, result.stderr) == (4, "evictd: no observation for node nowhere\n")
