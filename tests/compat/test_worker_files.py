"""The files that the workers of releases since 0.6.0 keep beside their journals."""

import asyncio
import json
import shutil
from datetime import datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from tests.compat.conftest import FIXTURES, for_releases_with
from tests.compat.stored_formats import find_lost_fields
from tests.unit.interfaces.gateway.notifications.outbox_harness import Gateway
from tests.unit.workers.responder.fake_node import WEB, FakeNode
from tests.unit.workers.responder.outages import list_events, list_failures, sample
from tests.unit.workers.responder.proxied_node import Shop

from evictd.app.gateway_token import read_generated_token
from evictd.app.saved_references import read_references
from evictd.interfaces.gateway.notifications import saved_notices
from evictd.interfaces.gateway.notifications.alarms import AlarmRecord, NodeAlarms
from evictd.interfaces.gateway.notifications.limitations import Limitations
from evictd.interfaces.gateway.notifications.outbox import Backlog
from evictd.interfaces.problems import Code, Problem
from evictd.interfaces.simulation.clock import START
from evictd.runtimes.docker.reclaim.deliberate_images import DeliberateImages
from evictd.runtimes.docker.reclaim.image_origins import Origin
from evictd.system.concurrency import inline
from evictd.workers.responder import address_monitor
from evictd.workers.responder.policy.addresses import AddressState
from evictd.workers.responder.policy.outages import decode_state, select_saved
from evictd_schemas.integrations import Notifications
from lab.incidents.notifications import FixedSituation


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


@for_releases_with("gateway-notifications.json")
def test_waiting_notifications_open_without_loss(release):
    stored = (release / "gateway-notifications.json").read_bytes()
    encoded = msgspec.json.encode(msgspec.json.decode(stored, type=dict[str, Backlog]))
    assert list(find_lost_fields(json.loads(stored), json.loads(encoded))) == []


@pytest.mark.looptime
@pytest.mark.parametrize(
    ("version", "expected"),
    [
        ("0.7.0", {"pods/hog": "Memory ran low"}),
        ("0.8.0", {"shop/cron": "A service without an entry", "shop/api": "has ended since"}),
    ],
)
async def test_waiting_notification_is_sent_once_after_the_upgrade(
    version, expected, tmp_path, monkeypatch
):
    """The receiver was down when the release tried to send the message."""
    monkeypatch.setattr(saved_notices, "in_thread", inline)
    file = FIXTURES / f"release-{version}/gateway-notifications.json"
    shutil.copy(file, tmp_path)
    (backlog,) = json.loads(file.read_bytes()).values()
    written = datetime.fromisoformat(backlog["notices"][0]["time"])
    elapsed = written + timedelta(minutes=10) - START
    async with Gateway(tmp_path).running(elapsed) as upgraded:
        await asyncio.sleep(120)
    async with Gateway(tmp_path).running(elapsed) as restarted:
        await asyncio.sleep(120)
    for message, (subject, sentence) in zip(upgraded.sent, expected.items(), strict=True):
        assert subject in message.title
        assert sentence in message.body
    assert restarted.sent == []


@for_releases_with("gateway-alarms.json")
async def test_problem_that_was_notified_before_the_upgrade_is_not_notified_again(release):
    """The release has sent the alarm for `shop/api`, and has mentioned the unlisted `shop/cron`."""
    stored = (release / "gateway-alarms.json").read_bytes()
    records = msgspec.json.decode(stored, type=dict[str, AlarmRecord])
    encoded = msgspec.json.encode(records)
    assert list(find_lost_fields(json.loads(stored), json.loads(encoded))) == []

    alarms = NodeAlarms("vps", FixedSituation(), records["vps"])
    crash = Problem(
        code=Code.START_FAILED, subject="shop/api", since=START, message="It crashes", remedy="fix"
    )
    assert list(alarms.review([crash], Notifications())) == []
    assert list(alarms.mention(["shop/cron"], Notifications())) == []


@for_releases_with("restarts.json")
def test_restarts_open_without_loss(release):
    stored = (release / "restarts.json").read_bytes()
    saved = select_saved(decode_state(stored))
    is_list_of_watches = stored.startswith(b"[")  # the format of 0.7.0
    encoded = msgspec.json.encode(saved.watches if is_list_of_watches else saved)
    assert list(find_lost_fields(json.loads(stored), json.loads(encoded))) == []


@pytest.mark.looptime
@for_releases_with("restarts.json")
async def test_failed_restart_stays_listed_until_the_workload_runs(release, tmp_path):
    """`web` has exited after a requested restart, which the release has already reported."""
    node = FakeNode()
    node.restarts_file = Path(shutil.copy(release / "restarts.json", tmp_path))
    node.runtime.begin(WEB)
    node.runtime.end("shop", "web")
    async with node.run_responder() as responder:
        await sample(node, 3)
        assert list_failures(responder) == ["Exited"]
        node.runtime.begin(WEB)
        await sample(node, 10)
        assert list_failures(responder) == []
    assert list_events(node) == []


@for_releases_with("gateway-token")
def test_generated_token_is_kept(release):
    assert read_generated_token(release) == (release / "gateway-token").read_text().strip()


@for_releases_with("pinned-images.json")
async def test_pinned_image_is_still_kept(release):
    images = DeliberateImages(None, release / "pinned-images.json", inline)
    await images.load()
    image = SimpleNamespace(id=f"sha256:{'ab' * 32}")
    assert await images.find_origin(image, None, (), None, was_tagged=True) is Origin.PIN
