"""A hard eviction does not time out while no worker can carry it out."""

import asyncio

import msgspec
import pytest
from tests.unit.workers.evictor.harnesses import service
from tests.unit.workers.evictor.harnesses.evictor import rules_of, uid_of
from tests.unit.workers.evictor.harnesses.service import GI, observation, publish, serving

from evictd.bus import Router
from evictd.workers.evictor.worker_outages import WorkerOutages
from evictd_schemas import WorkerStatus, topics

PODS = [
    {
        "namespace": "shop",
        "name": name,
        "uid": uid_of(name),
        "stats": {"memory": {"workingSetBytes": 3 * GI}},
    }
    for name in ("web", "batch")
]


@pytest.mark.looptime
@pytest.mark.parametrize("worker", ["controller", "responder"])
async def test_no_further_victim_during_an_outage(
    worker: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "rules_of", lambda _: rules_of("memory.available<1Gi"))
    router, seconds = Router(), 0

    async def count_requests(status: str, samples: int) -> int:
        nonlocal seconds
        payload = msgspec.json.encode(WorkerStatus(worker=worker, status=status))
        publish(router, topics.WORKER.at("edge", worker=worker), payload)
        for _ in range(samples):
            seconds += 5
            publish(router, topics.OBSERVATION.at("edge"), observation(seconds, 0.9, pods=PODS))
            await asyncio.sleep(5)
        return sum("/evictionrequests/" in topic for topic in router.retained)

    async with serving(router, evaluator=True):
        assert await count_requests("ready", 4) == 1
        assert await count_requests("lost", 20) == 1
        assert await count_requests("ready", 4) == 1
        assert await count_requests("ready", 4) == 2


@pytest.mark.parametrize(("status", "expected"), [("ready", (5, 7)), ("lost", (None, None))])
def test_broker_outage_counts_only_with_separate_workers(status: str, expected: object) -> None:
    outages = WorkerOutages()
    outages.record_status("responder", WorkerStatus(worker="responder", status=status), 1)
    during = outages.last_outage(5, is_connected=False)
    outages.record_reconnect(frozenset(), 7)
    assert (during, outages.last_outage(9)) == expected


def test_worker_is_unreachable_while_a_restarted_broker_lacks_its_status() -> None:
    outages, ready = WorkerOutages(), WorkerStatus(worker="responder", status="ready")
    outages.record_status("responder", ready, 1)
    outages.record_reconnect(frozenset({"responder", "pressure"}), 7)
    assert outages.last_outage(50) == 50
    outages.record_status("responder", ready, 60)
    assert outages.last_outage(70) == 60


def test_standalone_evictor_sees_an_outage_that_began_before_it_started() -> None:
    outages = WorkerOutages(is_standalone=True)
    outages.record_status("responder", WorkerStatus(worker="responder", status="lost"), 1)
    assert outages.last_outage(50) == 50
