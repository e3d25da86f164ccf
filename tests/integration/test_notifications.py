"""Notifications through real Apprise to a local webhook."""

from datetime import UTC, datetime

import msgspec
from tests.integration.deployment import LOCAL_NODE, until
from tests.integration.monitored_node import run_monitored_node, run_webhook

from evictd.cli.connection import run_async
from evictd.gateway.notifications.apprise_process import deliver
from evictd_schemas import Event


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
        ("warning", "evictd on edge-7: pods/job was stopped"),
        ("info", "evictd on edge-7: test"),
    ]
    assert "and memory ran low; pods/job was evicted" in messages[0]["message"]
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


def test_restart_does_not_repeat_a_notification(tmp_path):
    with (
        run_webhook() as (url, messages),
        run_monitored_node(tmp_path, notifications={"urls": [url], "events": ["evicted"]}) as node,
    ):
        deployment = node.deployment
        node.cause_eviction()
        until("the notification arrives", lambda: messages, seconds=60)
        (event,) = deployment.subscriber.events(LOCAL_NODE, "Evicted")
        epoch = deployment.status("up")["epoch"]
        deployment.processes["up"].terminate()
        deployment.processes["up"].wait()
        deployment.start("up")
        deployment.await_ready("up", after_epoch=epoch)

        # The controller has repeated its last events by now, so they would be sent before this one.
        later = {**event, "id": "later", "subject": "pods/other"}
        deployment.publish(f"{deployment.root}/events/controller/Evicted", later)
        until("the next notification arrives", lambda: len(messages) > 1, seconds=60)
        assert deployment.log("up").count("pods/job was evicted") == 1

    assert [item["title"] for item in messages] == [
        "evictd on edge-7: pods/job was stopped",
        "evictd on edge-7: pods/other was stopped",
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
        epoch = deployment.status("up")["epoch"]
        deployment.processes["up"].terminate()
        deployment.processes["up"].wait()
        deployment.start("up")
        deployment.await_ready("up", after_epoch=epoch)
        report("2", "first limitation")
        report("3", "second limitation")
        until("the next notification arrives", lambda: count("second limitation"), seconds=60)

    assert count("first limitation") == 1
