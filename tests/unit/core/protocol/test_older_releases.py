"""Each fact is read from its field whatever the wording, and from a released text without it."""

import pytest

from evictd.core.protocol.older_releases import is_simulated_stop, read_refusal
from evictd.core.text.plain_words import describe_reason
from evictd_schemas import Reason, ResponderStatus, RetryableFailure

MOUNT = (
    "cannot reach the engine: /run/docker.sock in evictd's container is not a socket; set "
    "DOCKER_SOCKET in .env to the path that `docker context ls` shows after unix://, and recreate "
    "evictd's containers"
)


@pytest.mark.parametrize(
    ("message", "kind", "expected"),
    [
        ("Reworded.", "Pressure", "Memory ran low; a note."),
        ("Reworded.", "Follower", "Memory ran low; a note."),
        ("The node was low on resource: memory. ", "", "Memory ran low; a note."),
        ("Evicted together with shop/web. ", "", "Memory ran low; a note."),
        ("Planned move.", "", "Planned move."),
        ("Planned move.", "FutureKind", "Planned move."),
    ],
)
def test_annotations_replace_only_the_evictors_message(message, kind, expected):
    reason = Reason(
        signal="memory.available",
        message=message,
        message_kind=kind,
        annotations={"note": "a note"},
    )
    assert describe_reason(reason) == expected


@pytest.mark.parametrize(
    ("message", "detail"),
    [("reworded", "no rights"), ("stop failed (attempts=1): shop/web: no rights", "")],
)
def test_refusal_omits_the_target_and_the_attempts(message, detail):
    setback = RetryableFailure(cause="Refused", cause_detail=detail)
    assert read_refusal(ResponderStatus(message=message, setback=setback), "web") == "no rights"


def test_simulated_stop_is_recognized():
    released = "simulated stop on a demo node; no process was signalled"
    assert is_simulated_stop(ResponderStatus(message=released))
    assert is_simulated_stop(ResponderStatus(message="reworded", simulated=True))
    assert not is_simulated_stop(ResponderStatus(message="stopped shop/web"))
