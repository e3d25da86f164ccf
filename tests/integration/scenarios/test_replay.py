"""Replaying a recorded eviction reproduces the live decisions."""

import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.integration.deployment import ROLES, TIMEOUT_SECONDS, Deployment, until
from tests.integration.scenarios.conftest import DEMO, TRANSITION_SECONDS, ObservationFactory, pod

from evictd.interfaces.simulation.recording import read_recording

ROOT = f"evictd/v1/{DEMO}"
WEB = pod("web", usage_mib=512, request_mib=256)
DB = pod("db", usage_mib=2048, request_mib=256, critical=True)


def run_scenario(deployment: Deployment) -> None:
    """Simulate memory pressure, one eviction, the recovery and a hold."""
    factory = ObservationFactory()
    deployment.publish(factory.topic, factory.observation(0, 400, WEB, DB))
    until("a responder is Active", lambda: deployment.subscriber.events(DEMO, "ResponderActive"))
    deployment.publish(factory.topic, factory.observation(10, 400, WEB, DB))
    until(
        "observation 2 has a Decision", lambda: decision_sequence(deployment) == 2
    )  # avoids coalescing
    deployment.publish(factory.topic, factory.observation(12, 912, DB))
    until("the Evicted event is published", lambda: deployment.subscriber.events(DEMO, "Evicted"))
    deployment.publish(factory.topic, factory.observation(14 + TRANSITION_SECONDS, 912, DB))
    until(
        "MemoryPressure clears",
        lambda: deployment.subscriber.events(DEMO, "NodeHasSufficientMemory"),
    )
    until("observation 4 has a Decision", lambda: decision_sequence(deployment) == 4)
    deployment.publish(f"{ROOT}/wishes/acme.io/deploy/hold", {"verb": "Hold"}, retain=True)


def decision_sequence(deployment: Deployment) -> int:
    """Return the observation sequence number of the latest Decision, or 0 if there is none."""
    return int((deployment.subscriber.latest(f"{ROOT}/decision") or {"sequence": 0})["sequence"])


def has_last_decision(file: Path) -> bool:
    """Return whether the recording contains the Decision that lists the scenario's hold."""
    return any(
        line.topic == f"{ROOT}/decision" and json.loads(line.content).get("wishes")
        for line in read_recording(file).lines
    )


@pytest.mark.parametrize("workers", [("up",), ROLES], ids=["combined", "separate"])
@pytest.mark.slow
def test_live_and_replay_decide_the_same(
    workers: tuple[str, ...], request: pytest.FixtureRequest
) -> None:
    deployment: Deployment = request.getfixturevalue(
        "combined" if workers == ("up",) else "separate"
    )
    file = deployment.directory / "recording.jsonl"
    with deployment.running(*workers):
        recorder = subprocess.Popen(
            [sys.executable, "-m", "evictd", "record", file],
            env=deployment.environment,
            stderr=subprocess.PIPE,
            text=True,
        )
        until("the recording has begun", lambda: file.exists() and b'"topic"' in file.read_bytes())
        run_scenario(deployment)
        until("the recorder has caught up", lambda: has_last_decision(file))
        recorder.send_signal(signal.SIGINT)
        _, stderr = recorder.communicate(timeout=TIMEOUT_SECONDS)
        assert recorder.returncode == 0, stderr
    replayed = deployment.call("replay", str(file))
    assert replayed.stdout == ""
    assert f"{ROOT}/decision: " in replayed.stderr
    assert f"{ROOT}/pressure: " in replayed.stderr
    assert replayed.stderr.endswith("no differences\n")
