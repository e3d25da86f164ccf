"""Workloads that an earlier release had stopped keep their stop counts, and are restored."""

import json

import msgspec
import pytest
from tests.compat.conftest import FIXTURES, for_releases_with
from tests.compat.stored_formats import find_lost_fields
from tests.unit.workers.evictor.harnesses.evictor import NODE
from tests.unit.workers.evictor.harnesses.restore import RestoreHarness, only_order, restored_names

from evictd.config import load_text, rules_of
from evictd.workers.evictor.inputs import RecoveredState, StoppedUpdate
from evictd_schemas import Decision, Stopped

FILE = "pending-restores.json"
SETTINGS = "mode: act\ncandidates: all\nevictionHard: {memory.available: 1Gi}"
STOP_COUNTS = {"repeated cause": {"app": 3, "web": 3}, "yielded": {"app": 1}}
"""`app` has leaked three times and `web` depends on it, or `app` has yielded to `db`."""


def read_incidents(release):
    return json.loads((release / FILE).read_text())


def play_restores(retained):
    """Return the time of each restore after an upgrade, and the last published Decision."""
    harness = RestoreHarness(rules_of(load_text(SETTINGS, "test").configuration, NODE))
    decision = msgspec.convert(retained["decision"], Decision)
    harness.seconds, harness.sequence = retained["seconds"], decision.sequence
    for key, stopped in msgspec.convert(retained["stopped"], dict[str, Stopped]).items():
        namespace, name = key.split("/")
        harness.deliver(StoppedUpdate(namespace=namespace, name=name, stopped=stopped))
    harness.deliver(RecoveredState(decision=decision))

    restored, published = [], None
    for _ in range(24):  # less than the transition period, which applies without a plan
        result = harness.observe_healthy()
        published = result.decision or published
        for name in restored_names(result):
            harness.status(only_order(result), "Finished")
            harness.pod(name)
            restored.append((name, harness.now.utc))
    return restored, published


@for_releases_with(FILE)
def test_retained_messages_open_without_loss(release):
    for retained in read_incidents(release).values():
        assert retained["decision"]["restorePlans"]
        for key, kind in (("decision", Decision), ("stopped", dict[str, Stopped])):
            encoded = json.loads(msgspec.json.encode(msgspec.convert(retained[key], kind)))
            assert list(find_lost_fields(retained[key], encoded)) == []


@for_releases_with(FILE)
@pytest.mark.parametrize("incident", STOP_COUNTS)
def test_stopped_workloads_keep_their_counts_and_are_restored_in_order(release, incident):
    restored, decision = play_restores(read_incidents(release)[incident])
    assert [name for name, _ in restored] == list(STOP_COUNTS[incident])
    assert {stops.pod.name: stops.count for stops in decision.stop_histories} == STOP_COUNTS[
        incident
    ]


def test_back_off_continues_from_the_stop():
    """`app` was stopped just after the kernel had killed `db`."""
    retained = read_incidents(FIXTURES / "release-0.5.2")["harmful cause"]
    stopped = msgspec.convert(retained["stopped"]["shop/app"], Stopped)
    ((name, time),), _ = play_restores(retained)
    assert (name, (time - stopped.time).total_seconds()) == ("app", 120)
