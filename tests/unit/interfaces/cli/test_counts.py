"""`status`, `report`, `history` and the dashboard agree about the same evictions."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from uuid import uuid4

import msgspec
import pytest
from click.testing import Result
from tests.unit.interfaces.cli.journals import journal_with
from tests.unit.interfaces.cli.recorded_incidents import event, pressure, record
from tests.unit.interfaces.cli.status_screens import offline_screen
from tests.unit.interfaces.views.bus import EVICTED, NODE, failed

from evictd.app import event_log
from evictd.interfaces.gateway.node_history import load_local_history
from evictd.messages.events import emit
from evictd_schemas import Eviction
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.restarts import RestartFailed, RestartFailure
from evictd_schemas.events.restores import Restored, StillStopped
from evictd_schemas.topics import Role
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

Run = Callable[..., Result]
NOW = datetime.now(UTC).replace(microsecond=0)
RESTART = {"restart": True, "responders": [{"name": DEFAULT_RESPONDER, "restarting": True}]}


def finish(minutes_ago: int, conditions: Any = EVICTED, **status: Any) -> Eviction:
    ended = {"lastTransitionTime": NOW - timedelta(minutes=minutes_ago)}
    message = {
        "metadata": {"namespace": "shop", "name": f"pod-{minutes_ago}-web", "uid": str(uuid4())},
        "spec": {"target": {"pod": {"name": "web", "uid": str(uuid4())}}},
        "status": {"node": NODE, "conditions": [item | ended for item in conditions], **status},
    }
    return msgspec.convert(message, Eviction)


def log_event(journal: Path, data: EventData, minutes_ago: int) -> None:
    time = NOW - timedelta(minutes=minutes_ago)
    effect = emit(
        data,
        node=NODE,
        worker=Role.RESPONDER,
        time=time,
        about="1",
        transition="",
        subject="shop/web",
    )
    entry = event_log.LoggedEvent(topic=effect.topic, event=effect.event)
    journal.with_name(event_log.CURRENT).write_bytes(msgspec.json.encode(entry) + b"\n")


def test_requests_are_counted_apart_from_automatic_evictions(
    offline_run: Run, host_root: Path
) -> None:
    automatic = finish(60, reason={"signal": "memory.available"})
    canceled = finish(5, failed("CanceledDueToNoRequesters", ""))
    requested = finish(40), finish(30, **RESTART), finish(20, **RESTART)
    journal = journal_with(host_root, automatic, *requested, canceled)
    record(host_root, pressure(2, "True"), event(1, "Evicted"), event(0.5, "Evicted", signal=None))

    counts = "1 automatic eviction, 1 stop on request, 2 restarts on request"
    assert f"Stopped by evictd: {counts}\n" in offline_run("report").stdout
    assert f"last 24h:    {counts}" in offline_screen(journal)
    assert ", ".join(load_local_history(NODE, journal.parent).describe_last_day(NOW)) == counts


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (RestartFailed(failure=RestartFailure.CRASHING), "it kept crashing"),
        (StillStopped(), "it did not start"),
    ],
)
def test_history_marks_only_the_restart_that_failed(
    offline_run: Run, host_root: Path, data: EventData, text: str
) -> None:
    journal = journal_with(host_root, *(finish(age, **RESTART) for age in (30, 20, 10)))
    log_event(journal, data, 19)

    rows = offline_run("history").stdout.splitlines()[1:]
    assert [f"Restart failed: {text}" in row for row in rows] == [False, True, False]
    shown = load_local_history(NODE, journal.parent).list_evictions(10)
    assert [row.restart_failure for row in shown] == ["", text, ""]


@pytest.mark.parametrize(
    ("fields", "result"),
    [({}, "Restarted"), ({"seconds": 600}, "Evicted"), ({"ordered": False}, "Evicted")],
)
def test_victim_that_evictd_restored_at_once_was_restarted(offline_run, host_root, fields, result):
    journal = journal_with(host_root, finish(20, reason={"signal": "memory.available"}))
    restored = {"signal": "memory.available", "ordered": True, "seconds": 2} | fields
    log_event(journal, Restored(**restored), 19)

    assert result in offline_run("history").stdout.splitlines()[1].split()
    assert [row.result for row in load_local_history(NODE, journal.parent).list_evictions(1)] == [
        result
    ]
