"""A short run of tests/rigs/faults, and proof that each of its checks can fail."""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.rigs.faults.checks import PROTECTED, EvictionLog
from tests.rigs.faults.schedule import plan_rounds

from lab.worker_processes import ReceivedMessage

SEED, FAULTS = 19, 20
SABOTAGES = {
    "protected": "protected was signalled without cause",
    "twice": "hog-0 received 2 SIGTERMs",
    "lost": "drained-a is still running",
    "held": "held was signalled without cause",
    "ended": "the hold example.com/faults/hold-0 is still in force",
}
Runs = dict[str, subprocess.CompletedProcess[str]]

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def runs(tmp_path_factory: pytest.TempPathFactory) -> Runs:
    """Run the rig with faults and with each sabotage, in parallel because it mostly waits."""
    environment = os.environ | {"TMPDIR": str(tmp_path_factory.mktemp("faults"))}

    def run(arguments: list[str]) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-m", "tests.rigs.faults", *arguments],
            cwd=Path(__file__).parents[3],
            env=environment,
            stdout=subprocess.PIPE,
            text=True,
            check=False,
            timeout=500,
        )

    arguments = {name: [f"--sabotage={name}"] for name in SABOTAGES}
    arguments["faults"] = [f"--seed={SEED}", f"--faults={FAULTS}", "--nodes=1"]
    with ThreadPoolExecutor() as pool:
        return dict(zip(arguments, pool.map(run, arguments.values()), strict=True))


def test_guarantees_hold(runs: Runs) -> None:
    assert runs["faults"].returncode == 0, runs["faults"].stdout
    assert f"faults: {FAULTS}\n" in runs["faults"].stdout


def test_short_run_has_every_kind_of_fault() -> None:
    actions = {fault.action for plan in plan_rounds(SEED, FAULTS) for fault in plan.faults}
    assert actions == {"kill", "restart", "pause", "partition", "fill"}


@pytest.mark.parametrize("check", SABOTAGES)
def test_sabotage_is_detected(runs: Runs, check: str) -> None:
    assert f"VIOLATION {check}: {SABOTAGES[check]}" in runs[check].stdout
    assert runs[check].returncode == 1


@pytest.mark.parametrize(
    ("name", "uids", "failed"),
    [("web", "aa", []), ("web", "ab", ["twice"]), (PROTECTED, "a", ["protected"])],
)
def test_subscriber_checks_successful_evictions(name: str, uids: str, failed: list[str]) -> None:
    eviction = {
        "spec": {"target": {"pod": {"name": name, "uid": "instance"}}},
        "status": {"conditions": [{"type": "TargetEvicted", "status": "True"}]},
    }
    messages = (
        ReceivedMessage(
            topic=f"evictd/v1/edge-7/evictions/pods/pod-1-{name}",
            payload=json.dumps(eviction | {"metadata": {"uid": uid}}).encode(),
            is_retained=False,
            boot_seconds=0,
        )
        for uid in uids
    )
    assert [violation.check for violation in EvictionLog().check(messages)] == failed
