"""The addresses, saved references and notified limitations of releases since 0.6.0."""

import asyncio
import json
import shutil
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from tests.compat.conftest import for_releases_with
from tests.compat.stored_formats import find_lost_fields
from tests.responder.builtin.proxied_node import Shop

from evictd.app.saved_references import read_references
from evictd.gateway.notifications.limitations import Limitations
from evictd.responder.builtin import address_monitor
from evictd.responder.builtin.policy.addresses import AddressState


@pytest.fixture
def forbid_blocking_calls():
    """Allow them, because these tests read files inline."""


@for_releases_with("addresses.json")
def test_addresses_open_without_loss(release):
    stored = (release / "addresses.json").read_bytes()
    encoded = msgspec.json.encode(msgspec.json.decode(stored, type=AddressState))
    assert list(find_lost_fields(json.loads(stored), json.loads(encoded))) == []


@pytest.mark.looptime
@for_releases_with("addresses.json")
async def test_workload_that_was_stopped_before_the_upgrade_has_its_proxy_reloaded(
    release, tmp_path
):
    """`web` is stopped, `api` has taken its address, and the proxy's reload has failed."""
    shop = Shop()
    shop.addresses_file = Path(shutil.copy(release / address_monitor.FILE_NAME, tmp_path))
    async with shop.run_responder():
        await shop.begin("web", 3)
    assert shop.changes == [("web", "2", "3", "shop/api")]
    assert "proxy" in shop.engine.reloads


@for_releases_with("all.last-valid-references.json")
def test_saved_references_are_found(release, tmp_path, monkeypatch):
    shutil.copy(release / "all.last-valid-references.json", tmp_path)
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(tmp_path))
    assert read_references("") == {"/etc/evictd/workloads.yaml": "shop/db: {protect: true}\n"}


@for_releases_with("gateway-limitations.json")
async def test_notified_limitation_is_not_sent_again(release, tmp_path):
    shutil.copy(release / "gateway-limitations.json", tmp_path)
    sent = asyncio.Queue()
    limitations = Limitations(tmp_path, sent.put_nowait)
    for node in ("edge-7", "edge-8"):
        limitations.add("the kernel has no PSI", SimpleNamespace(node=node))
    task = asyncio.create_task(limitations.run())
    try:
        first = await asyncio.wait_for(sent.get(), 30)
    finally:
        task.cancel()
        await asyncio.wait([task])
    assert first.node == "edge-8"
