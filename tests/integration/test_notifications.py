"""Notifications through real Apprise to a local webhook."""

from tests.integration.deployment import until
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
