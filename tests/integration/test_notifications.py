"""Notifications through real Apprise to a local webhook."""

from tests.integration.deployment import LOCAL_NODE, until
from tests.integration.monitored_node import run_monitored_node, run_webhook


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

    assert [item["title"] for item in messages] == [
        "evictd on edge-7: pods/job was stopped",
        "evictd on edge-7: pods/other was stopped",
    ]
