"""Responses about all nodes leave room for the messages that arrive meanwhile."""

import asyncio

import pytest
from tests.unit.interfaces.gateway.conftest import StartGateway
from tests.unit.interfaces.views.bus import NODE

from evictd.interfaces.gateway.models import NodeSummary
from evictd_schemas import topics


@pytest.mark.parametrize("path", ["/api/v1/nodes", "/metrics"])
async def test_messages_are_applied_between_nodes(
    start_gateway: StartGateway, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    gateway = await start_gateway()
    state = gateway.worker.state
    summarize = state.summarize
    for node in ("zone-kept", "zone-removed"):
        gateway.bus.observe(node=node)
    state.cache.flush()

    def remove_last_node() -> None:
        gateway.bus.publish(topics.OBSERVATION, None, node="zone-removed")
        state.cache.flush()

    def summarize_and_receive(node: str) -> NodeSummary:
        if node == NODE:
            asyncio.get_running_loop().call_soon(remove_last_node)
        return summarize(node)

    monkeypatch.setattr(state, "summarize", summarize_and_receive)
    async with gateway.http.get(path, raise_for_status=True) as response:
        text = await response.text()

    assert NODE in text
    assert "zone-kept" in text
    assert "zone-removed" not in text
