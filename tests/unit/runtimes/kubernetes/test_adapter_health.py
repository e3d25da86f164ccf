"""Which errors of the adapter become a fault of its process."""

from unittest.mock import AsyncMock, Mock

import anyio
import pytest

from evictd.workers.kubernetes_adapter import service
from evictd.workers.kubernetes_adapter.health import FAULT_SECONDS, RESTART_SECONDS, AdapterHealth

pytestmark = pytest.mark.looptime


async def test_only_a_lasting_failure_is_a_fault() -> None:
    health = AdapterHealth()
    for _ in range(2):
        health.record({"cannot watch evictions"})
        assert health.describe_fault() == ""

        await anyio.sleep(FAULT_SECONDS + 1)
        health.record({"cannot list evictions"})
        assert health.describe_fault().endswith(": cannot list evictions")

        health.record(set())
        assert health.describe_fault() == ""


async def test_repeated_crashes_are_a_fault(monkeypatch: pytest.MonkeyPatch) -> None:
    run = AsyncMock(side_effect=KeyError)
    monkeypatch.setattr(service, "Adapter", Mock(return_value=Mock(run=run)))
    # A traceback reads source files.
    monkeypatch.setattr("evictd.workers.kubernetes_adapter.health.log", Mock())
    async with service.run_adapter(Mock(), Mock(), Mock()) as describe_fault:
        await anyio.sleep(RESTART_SECONDS + 1)
        assert run.await_count == 2
        assert "the adapter crashed" in describe_fault()
