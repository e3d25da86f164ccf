"""Notifications through real Apprise to a local webhook."""

import re
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest
from tests.integration.deployment import LOCAL_NODE, until
from tests.integration.monitored_node import run_monitored_node, run_webhook

from evictd.interfaces.cli.connection import run_async
from evictd.interfaces.gateway.notifications.apprise_process import deliver
from evictd.interfaces.gateway.notifications.saved_notices import NOTICES_FILE
from evictd.messages.events import encode_data
from evictd_schemas import Event
from evictd_schemas.events.evictions import Evicted, Outlook


def test_eviction_is_delivered_although_another_url_fails(tmp_path):
    with (
        run_webhook() as (url, messages),
        run_monitored_node(
            tmp_path,
            notifications={"urls": ["nosuchservice://hunter2", url], "events": ["evicted"]},
        ) as node,
    ):
        node.cause_eviction()
        until("the notification arrives", lambda: messages, seconds=60)
        result = node.deployment.ends("notify", "test")
        log = node.deployment.log("up")

    assert [(item["type"], item["title"]) for item in messages] == [
        ("warning", "pods/job stopped (edge-7)"),
        ("info", "evictd on edge-7: test"),
    ]
    assert messages[0]["message"].endswith("and memory ran low. evictd does not start it again.")
    assert result.returncode == 5
    assert "notifications.urls[0] (nosuchservice): failed: Apprise does not accept" in result.stdout
    assert "notifications.urls[1] (json): sent" in result.stdout
    assert "failed to send a notification" in log
    assert "hunter2" not in log + result.stdout + result.stderr


def test_reason_for_a_refusal_does_not_quote_the_secret_topic():
    with run_webhook(status=403) as (url, messages):
        ntfy = url.replace("json://", "ntfy://").replace("/hook", "/my-secret-topic")
        reason = run_async(deliver(ntfy, "title", "body", "info"))
    assert [item["topic"] for item in messages] == ["my-secret-topic"]
    assert "topic '(not shown)'" in reason
    assert "403" in reason


@pytest.mark.parametrize(
    ("query", "is_urgent", "priority"),
    [
        ("", False, None),
        ("", True, "high"),
        ("?format=text", True, "high"),
        ("?priority=low", True, "low"),
    ],
)
def test_urgent_message_gets_a_high_priority_unless_the_url_sets_one(query, is_urgent, priority):
    headers = []
    with run_webhook(headers=headers) as (url, _):
        ntfy = url.replace("json://", "ntfy://") + query
        assert run_async(deliver(ntfy, "title", "body", "failure", is_urgent=is_urgent)) is None
    assert [item["X-Priority"] for item in headers] == [priority]


def test_summary_of_a_drain_survives_an_immediate_restart(tmp_path):
    with (
        run_webhook() as (url, messages),
        run_monitored_node(tmp_path, notifications={"urls": [url], "events": ["evicted"]}) as node,
    ):
        deployment = node.deployment
        data = Evicted(
            drain="new kernel", restore=Outlook.MANUAL, warnings=("it had to be killed",)
        )
        event = Event(
            id="1",
            source="test",
            type="t",
            time=datetime.now(UTC),
            subject="shop/worker",
            data=encode_data(data),
        )
        deployment.publish(
            f"{deployment.root}/events/controller/Evicted", msgspec.to_builtins(event)
        )
        until("the event arrives", lambda: deployment.subscriber.events(LOCAL_NODE, "Evicted"))
        epoch = deployment.status("up")["epoch"]
        deployment.processes["up"].terminate()
        deployment.processes["up"].wait()
        (saved,) = tmp_path.rglob(NOTICES_FILE)
        assert url.partition("://")[2] not in saved.read_text()
        assert saved.stat().st_mode & 0o077 == 0
        deployment.start("up")
        deployment.await_ready("up", after_epoch=epoch)
        until("the notification arrives", lambda: messages, seconds=60)
        until("it is no longer saved", lambda: "shop/worker" not in saved.read_text())

    (message,) = messages
    assert message["title"] == "Host drained; work may be lost (edge-7)"
    assert re.match(r"At \d\d:\d\d \S+, \d+ s ago: 1 workload stopped", message["message"])
    assert "Check shop/worker (it had to be killed)." in message["message"]


@pytest.mark.parametrize("options", [(), ("--file",)])
def test_stop_of_a_held_cgroup_is_an_alarm_that_promises_no_restore(tmp_path, options):
    with (
        run_webhook() as (url, messages),
        run_monitored_node(tmp_path, notifications={"urls": [url], "events": ["evicted"]}) as node,
    ):
        deployment = node.deployment
        assert deployment.ends("hold", "1h", "pods/job", *options).returncode == 0
        until("the node reports the hold", lambda: deployment.status("up").get("fileHolds"))
        node.cause_eviction()
        until("the notification arrives", lambda: "stays stopped" in str(messages), seconds=40)

    assert "Start it without evictd" in messages[-1]["message"]
    assert "hold --end" not in messages[-1]["message"]


def is_sending(pid):
    """Return whether a child of this process is delivering a notification."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has exited
            is_child = b"\nPPid:\t%d\n" % pid in (process / "status").read_bytes()
            if is_child and b"apprise_process.py" in (process / "cmdline").read_bytes():
                return True
    return False


def restart_after_delivery(deployment):
    """The webhook has a message before its sender exits, and a stop in between may repeat it."""
    process, epoch = deployment.processes["up"], deployment.status("up")["epoch"]
    until("the sender has exited", lambda: not is_sending(process.pid))
    process.terminate()
    process.wait()
    deployment.start("up")
    deployment.await_ready("up", after_epoch=epoch)


def test_restart_does_not_repeat_a_notification(tmp_path):
    with (
        run_webhook() as (url, messages),
        run_monitored_node(tmp_path, notifications={"urls": [url], "events": ["evicted"]}) as node,
    ):
        deployment = node.deployment
        node.cause_eviction()
        until("the notification arrives", lambda: messages, seconds=60)
        (event,) = deployment.subscriber.events(LOCAL_NODE, "Evicted")
        restart_after_delivery(deployment)

        # The controller has repeated its last events by now, so they would be sent before this one.
        later = {**event, "id": "later", "subject": "pods/other"}
        deployment.publish(f"{deployment.root}/events/controller/Evicted", later)
        until("the next notification arrives", lambda: len(messages) > 1, seconds=60)
        assert deployment.log("up").count("pods/job was evicted") == 1

    assert [item["title"] for item in messages] == [
        "pods/job stopped (edge-7)",
        "pods/other stopped (edge-7)",
    ]


def test_permanent_limitation_is_reported_once_despite_a_restart(tmp_path):
    with (
        run_webhook() as (url, messages),
        run_monitored_node(tmp_path, notifications={"urls": [url]}) as node,
    ):
        deployment = node.deployment

        def report(event_id, text):
            data = {"reason": "ProtectionDegraded", "message": text, "permanent": True}
            event = Event(id=event_id, source="test", type="t", time=datetime.now(UTC), data=data)
            topic = f"{deployment.root}/events/collector/ProtectionDegraded"
            deployment.publish(topic, msgspec.to_builtins(event))

        def count(text):
            return sum(item["message"].count(text) for item in messages)

        report("1", "first limitation")
        until("the notification arrives", lambda: count("first limitation"), seconds=60)
        restart_after_delivery(deployment)
        report("2", "first limitation")
        report("3", "second limitation")
        until("the next notification arrives", lambda: count("second limitation"), seconds=60)

    assert count("first limitation") == 1
