"""Workloads that an earlier release had stopped keep their stop counts, and are restored."""

import json

import msgspec
import pytest
from tests.compat.conftest import for_releases_with
from tests.evictor.harness import NODE
from tests.evictor.restore_harness import RestoreHarness, only_order, restored_names
from tests.infra.test_journal_upgrade import find_lost_fields

from evictd.config import load_text, rules_of
from evictd.evictor.inputs import RecoveredState, StoppedUpdate
from evictd_schemas import Decision, Stopped

FILE = "pending-restores.json"
SETTINGS = "mode: act\ncandidates: all\nevictionHard: {memory.available: 1Gi}"
STOP_COUNTS = {"repeated cause": {"app": 3, "web": 3}, "yielded": {"app": 1}}
"""`app` has leaked three times and `web` depends on it, or `app` has yielded to `db`."""

pytestmark = [for_releases_with(FILE), pytest.mark.parametrize("incident", STOP_COUNTS)]


@pytest.fixture
def retained(release, incident):
    return json.loads((release / FILE).read_text())[incident]


def test_decision_opens_without_loss(retained):
    decision = msgspec.convert(retained["decision"], Decision)
    assert decision.restore_plans
    encoded = json.loads(msgspec.json.encode(decision))
    assert list(find_lost_fields(retained["decision"], encoded)) == []


def test_stopped_workloads_keep_their_counts_and_are_restored_in_order(retained, incident):
    harness = RestoreHarness(rules_of(load_text(SETTINGS, "test").configuration, NODE))
    decision = msgspec.convert(retained["decision"], Decision)
    harness.seconds, harness.sequence = retained["seconds"], decision.sequence
    for key, stopped in msgspec.convert(retained["stopped"], dict[str, Stopped]).items():
        namespace, name = key.split("/")
        harness.deliver(StoppedUpdate(namespace=namespace, name=name, stopped=stopped))
    harness.deliver(RecoveredState(decision=decision))

    restored = []
    for _ in range(24):  # less than the transition period, which applies without a plan
        result = harness.observe_healthy()
        for name in restored_names(result):
            harness.status(only_order(result), "Finished")
            harness.pod(name)
            restored.append(name)
    assert restored == list(STOP_COUNTS[incident])
    counts = {stops.pod.name: stops.count for stops in harness.state.decision.falls}
    assert counts == STOP_COUNTS[incident]
