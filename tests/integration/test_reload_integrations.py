"""Reloading `notifications` and `reclaim`, with a real broker and real Apprise."""

import json
from datetime import UTC, datetime
from uuid import uuid4

import msgspec
import pytest
from anyio.from_thread import start_blocking_portal
from tests.integration.deployment import ROLES, LastValidDeployment, until
from tests.integration.fake_cgroups import create_cgroups
from tests.integration.monitored_node import run_webhook
from tests.unit.runtimes.docker.image_engine import ImageEngine

from evictd_schemas import Event
from lab.ports import free_port

pytestmark = pytest.mark.timeout(240)

DEPLOYMENTS = pytest.mark.parametrize(
    "workers", [("up",), (*ROLES, "gateway")], ids=["one process", "separate"]
)


@pytest.fixture
def node(tmp_path, broker):
    with create_cgroups(tmp_path) as cgroups:
        settings = {
            "lastResort": "none",
            "sources": cgroups.sources,
            "gateway": {"listen": f"127.0.0.1:{free_port()}"},
        }
        yield LastValidDeployment(directory=tmp_path, settings=settings, broker=broker.url)


def reload(node, **settings):
    (node.directory / "evictd.yaml").write_text(json.dumps(node.settings | settings))
    result = node.call("reload")
    assert "needs restart" not in result.stdout
    return result.stdout + result.stderr


def report(node, text):
    """Publish an event that is notified as `degraded`."""
    data = {"reason": "ProtectionDegraded", "message": text}
    event = Event(id=str(uuid4()), source="test", type="t", time=datetime.now(UTC), data=data)
    node.publish(f"{node.root}/events/collector/ProtectionDegraded", msgspec.to_builtins(event))


def count(messages, text):
    return sum(item["message"].count(text) for item in messages)


def await_message(messages, text):
    until(f"{text!r} is delivered", lambda: count(messages, text), seconds=90)


@DEPLOYMENTS
def test_notifications_are_turned_on_changed_and_turned_off(node, workers):
    with (
        run_webhook() as (old_url, old),
        run_webhook() as (new_url, new),
        node.running(*workers),
    ):
        output = reload(node, notifications={"urls": [old_url]})
        assert "notifications.urls: changed" in output
        report(node, "first problem")
        await_message(old, "first problem")

        output += reload(node, notifications={"urls": [new_url], "events": ["evicted"]})
        report(node, "unwanted problem")
        output += reload(node)
        report(node, "silenced problem")
        assert "notifications.urls is empty" in node.ends("notify", "test").stderr

        output += reload(node, notifications={"urls": [new_url]})
        report(node, "first problem")
        report(node, "last problem")
        await_message(new, "last problem")
        node.call("notify", "test")

        assert (count(new, " problem"), count(new, "Notifications work")) == (1, 1)
        assert (count(old, " problem"), count(old, "Notifications work")) == (1, 0)
        output += "".join(map(node.log, workers))
        output += str([message.payload for message in node.subscriber.messages])
    assert "/hook" not in output
    assert "Traceback" not in output


def test_url_that_stays_keeps_its_waiting_notification(node):
    port = free_port()
    urls = [f"json://127.0.0.1:{port}/hook"]
    node.settings["notifications"] = {"urls": urls}
    with run_webhook() as (added_url, added), node.running("up"):
        report(node, "waiting problem")
        until("a delivery fails", lambda: "failed to send a notification" in node.log("up"), 60)
        reload(node, notifications={"urls": [added_url, *urls]})
        with run_webhook(port) as (_, kept):
            report(node, "later problem")
            await_message(kept, "later problem")
            await_message(added, "later problem")
    assert (count(kept, "waiting problem"), count(added, "waiting problem")) == (1, 0)


def test_notifications_file_can_be_filled_and_emptied(node, tmp_path):
    file = tmp_path / "notifications.yaml"
    file.touch()
    node.variables["EVICTD_NOTIFICATIONS_FILE"] = str(file)
    with run_webhook() as (url, messages), node.running("up"):
        file.write_text(f"urls: ['{url}']")
        assert "notifications.urls: changed" in reload(node)
        report(node, "first problem")
        await_message(messages, "first problem")
        assert "(json): sent" in node.call("notify", "test").stdout

        file.write_text("")
        assert "run `evictd reload` to turn them off" in node.call("status").stdout
        output = reload(node)
        assert "notifications.urls: now empty" in output
        assert "is empty" not in output + node.call("status").stdout
        assert "notifications.urls is empty" in node.ends("notify", "test").stderr


@pytest.fixture
def engine(tmp_path):
    with start_blocking_portal() as portal:
        store = portal.call(ImageEngine, tmp_path / "docker.sock")
        with portal.wrap_async_context_manager(store):
            yield store


@DEPLOYMENTS
def test_reclaim_steps_are_switched_together_with_the_mode(node, engine, workers):
    def add_exited(letter):
        return engine.container(letter, f"job-{letter}", "i", FinishedAt="2020-01-01T00:00:00Z")

    socket = engine.address.removeprefix("unix://")
    node.settings["sources"]["runtimes"]["docker"] = {"socket": socket}
    node.settings["evictionHard"] = {"nodefs.available": "99.99%"}
    engine.image("dangling", tagged=False, digest=False)
    first = add_exited("a")
    with node.running(*workers):
        reclaim = {"danglingImages": {"enabled": False}, "deadContainers": {"enabled": True}}
        output = reload(node, mode="act", reclaim=reclaim)
        assert "reclaim.deadContainers.enabled: false -> true" in output
        until("the container is deleted", lambda: first in engine.deleted, seconds=90)
        assert set(engine.deleted) == {first}

        reload(node, mode="act", reclaim={"unusedImages": {"enabled": True}})
        add_exited("b")
        until("the image is deleted", lambda: "sha256:dangling" in engine.deleted, seconds=90)
    assert set(engine.deleted) == {first, "sha256:dangling"}
