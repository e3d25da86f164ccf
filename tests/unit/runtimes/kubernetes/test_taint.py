"""Which evaluations keep the node's taint. The lab tests cover the Node object."""

import anyio
import msgspec
import pytest
from tests.unit.workers.evictor.harnesses.evictor import NODE, EvictorHarness, rules_of

from evictd.bus import Delivery, Router
from evictd.workers.kubernetes_adapter.taint import STALE_SECONDS, PressureCache
from evictd_schemas import topics


def test_taint_is_not_kept_without_current_conditions(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi/30", kubelet=True))
    monkeypatch.setattr(anyio, "current_time", lambda: harness.seconds)
    cache = PressureCache(Router(), NODE, 10)

    def observe(memory: str | None, after: float = 10) -> bool | None:
        harness.evaluate(memory, after=after)
        payload = msgspec.json.encode(harness.pressure)
        cache.deliver(Delivery(topic=topics.PRESSURE.at(NODE), payload=payload))
        return cache.has_pressure

    assert observe(None) is None
    assert observe("900Mi") is True
    assert observe(None) is True
    assert observe(None, after=300 + STALE_SECONDS) is False
    assert observe("900Mi") is True
    assert observe("4Gi") is True
    assert observe("4Gi", after=301) is False
