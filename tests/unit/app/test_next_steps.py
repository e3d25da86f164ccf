"""The commands that `evictd up` suggests."""

import pytest
from structlog.testing import capture_logs

from evictd.app.next_steps import NextSteps, list_steps
from evictd.bus import Delivery, RetainedSnapshot
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration

DECISION = topics.DECISION.at("host")
EVENTS = {
    "evaluated": lambda steps: steps.deliver(Delivery(topic=DECISION, payload=b"{}")),
    "retained": lambda steps: steps.deliver(
        Delivery(topic=DECISION, payload=b"{}", is_retained=True)
    ),
    "connected": lambda steps: steps.on_snapshot(RetainedSnapshot(authoritative=True)),
}


@pytest.mark.parametrize(
    ("events", "times_logged"),
    [
        ("evaluated evaluated", 0),
        ("retained connected", 0),
        ("evaluated connected", 1),
        ("connected evaluated", 1),
        ("connected evaluated connected evaluated", 1),
    ],
)
def test_ready_is_logged_once_after_connecting_and_evaluating(events, times_logged):
    steps = NextSteps("host", ["evictd is ready"])

    with capture_logs() as logs:
        for event in events.split():
            EVENTS[event](steps)

    assert [entry["event"] for entry in logs] == ["evictd is ready"] * times_logged


@pytest.mark.parametrize("password", ["secret", "a'b secret", "a@b://secret"])
def test_login_in_the_broker_option_is_not_repeated(password: str) -> None:
    steps = list_steps(Configuration(), None, f"mqtt://ada:{password}@127.0.0.1:1883")
    text = str(list(steps))
    assert "EVICTD_BROKER=mqtt://USER:PASSWORD@127.0.0.1:1883 " in text
    assert "secret" not in text


def test_no_message_is_suggested_if_demo_nodes_are_not_served() -> None:
    (step,) = list_steps(Configuration(serve=()), None, None)
    assert step.startswith("evictd is ready, and keeps its state in /")
