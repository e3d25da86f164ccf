"""Operator commands published directly over MQTT."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from tests.integration.contract.conftest import NodeClient, pod
from tests.integration.deployment import until

WEB = pod("web", usage_mib=512, request_mib=256)
DB = pod("db", usage_mib=128, request_mib=256)
HOLD = {"verb": "Hold", "target": "shop/web"}
HARD_HOLD = {**HOLD, "includeHard": True}


def publish_command(
    client: NodeClient, content: dict[str, Any] | bytes, author: str = "acme.io/ann"
) -> None:
    """Publish a retained operator command, which applies until it is cleared."""
    client.deployment.publish(client.topic("wishes", author, "mine"), content, retain=True)


def verdicts(client: NodeClient) -> dict[str, str]:
    """Return each pod's verdict in the latest Decision."""
    ranking = client.await_decision()["ranking"]
    return {row["pod"]["name"]: row["verdict"] for row in ranking}


@pytest.mark.parametrize(
    ("content", "web"),
    [
        (HOLD, "Victim"),
        (HARD_HOLD, "Held"),
        ({**HARD_HOLD, "until": "2026-01-01T00:00:00Z"}, "Victim"),
    ],
    ids=["soft only", "include hard", "expired"],
)
def test_hold_blocks_hard_eviction_only_with_include_hard(
    client: NodeClient, content: dict[str, Any], web: str
) -> None:
    publish_command(client, content)
    client.observe(WEB, DB, available_mib=400)
    assert verdicts(client)["web"] == web


def test_hold_expires(client: NodeClient) -> None:
    """The hold is shortened only after it is seen in force, so that it cannot expire unseen."""
    end = datetime.now(UTC) + timedelta(hours=1)
    publish_command(client, {**HARD_HOLD, "until": end.isoformat()})
    client.observe(WEB, available_mib=400)
    assert verdicts(client) == {"web": "Held"}
    end = datetime.now(UTC) + timedelta(seconds=2)
    publish_command(client, {**HARD_HOLD, "until": end.isoformat()})

    def has_expired() -> bool:
        client.observe(WEB, available_mib=400)
        return verdicts(client) == {"web": "Victim"}

    until("the hold expires", has_expired)
    assert datetime.now(UTC) >= end


def test_hold_without_target_covers_node_until_cleared(
    client: NodeClient,
) -> None:
    publish_command(client, {"verb": "Hold", "includeHard": True})
    client.observe(WEB, DB, available_mib=400)
    assert verdicts(client) == {"web": "Held", "db": "Held"}
    publish_command(client, b"")
    client.observe(WEB, DB, available_mib=400)
    until("the hold is cleared", lambda: verdicts(client)["web"] == "Victim")


@pytest.mark.parametrize(
    ("content", "author", "field"),
    [
        ({**HOLD, "verb": "hold"}, "acme.io/ann", "verb"),
        ({**HOLD, "target": "web"}, "acme.io/ann", "target"),
        ({**HOLD, "until": "tomorrow"}, "acme.io/ann", "$.until"),
        ({"verb": "Forget"}, "acme.io/ann", "target"),
        (HOLD, "Acme/ann", "topic"),
    ],
)
def test_invalid_command_is_rejected(
    client: NodeClient, content: dict[str, Any], author: str, field: str
) -> None:
    publish_command(client, content, author)
    assert client.await_rejection() == [("evictor", field)]
