"""The journals of earlier releases are read in the current form."""

import json
import sqlite3
from contextlib import closing

import msgspec
import pytest
from tests.compat.conftest import FIXTURES, for_releases_with
from tests.compat.stored_formats import find_lost_fields

from evictd.core.text.plain_words import has_custom_message
from evictd.framework.journal.migrations import list_unrecorded_withdrawals
from evictd.framework.journal.store import read_history
from evictd_schemas import EvictionRequest

LATEST_WITH_SENTENCES = FIXTURES / "release-0.7.0"


def restore_journal(release, path):
    """Write a release's journal, and return the Evictions of its history by UID."""
    with closing(sqlite3.connect(path)) as database:
        database.executescript((release / "controller.sql").read_text())
        rows = database.execute("SELECT uid, message FROM history")
        return {uid: json.loads(message) for uid, message in rows}


def read_with_status(path, **fields):
    """Return the status of a stored Eviction in which these fields have been replaced."""
    eviction = next(iter(restore_journal(LATEST_WITH_SENTENCES, path).values()))
    eviction["status"] |= fields
    with closing(sqlite3.connect(path)) as database, database:
        database.execute("UPDATE history SET message = ?", (json.dumps(eviction).encode(),))
    return read_history(path)[0].status


@for_releases_with("controller.sql")
def test_history_opens_whole_and_its_pressure_evictions_gain_their_kind(release, tmp_path):
    stored = restore_journal(release, tmp_path / "journal")

    history = read_history(tmp_path / "journal", pytest.fail)

    read = json.loads(msgspec.json.encode({item.metadata.uid: item for item in history}))
    assert list(find_lost_fields(stored, read)) == []
    reasons = [item.status.reason for item in history if item.status.reason]
    assert {reason.message_kind for reason in reasons if reason.signal} == {"Pressure"}


@pytest.mark.parametrize(
    ("message", "stored_kind", "kind", "is_custom"),
    [
        ("Evicted together with shop/web. ", "", "Follower", False),
        ("Reworded.", "Pressure", "Pressure", False),
        ("Planned move.", "", "", True),
        ("The node was low on resource: memory. ", "FutureKind", "FutureKind", True),
    ],
)
def test_only_a_missing_kind_is_read_from_the_message(
    tmp_path, message, stored_kind, kind, is_custom
):
    reason = {"signal": "memory.available", "message": message, "messageKind": stored_kind}
    status = read_with_status(tmp_path / "journal", reason=reason)
    assert (status.reason.message_kind, has_custom_message(status.reason)) == (kind, is_custom)


def test_reports_lose_the_prefix_of_errors_and_gain_the_flag_of_simulated_stops(tmp_path):
    simulated = "simulated stop on a demo node; no process was signalled"
    responders = [
        {"name": "acme.io/a", "failed": True, "message": "failed: OSError: disk full"},
        {"name": "acme.io/b", "message": "failed: 0, passed: 3"},
        {"name": "evictd.io/default", "message": simulated},
    ]

    status = read_with_status(tmp_path / "journal", responders=responders)

    assert [(entry.message, entry.simulated) for entry in status.responders] == [
        ("OSError: disk full", False),
        ("failed: 0, passed: 3", False),
        (simulated, True),
    ]


@pytest.mark.parametrize(
    ("requester", "intent", "metadata", "is_recorded", "needs_record"),
    [
        ("acme.io/deploy", "Withdrawn", {}, False, True),
        ("acme.io/deploy", "Eviction", {"deletionTimestamp": "2026-12-30T08:00:00Z"}, False, True),
        ("acme.io/deploy", "Withdrawn", {}, True, False),
        ("acme.io/deploy", "Eviction", {}, False, False),
        ("evictd.io/node-pressure", "Withdrawn", {}, False, False),
    ],
)
def test_withdrawal_in_a_target_state_gains_a_record(
    requester, intent, metadata, is_recorded, needs_record
):
    topic = f"evictd/v1/edge-7/evictionrequests/{requester}/shop/web"
    spec = {"target": {"pod": {"name": "web", "uid": "1"}}, "intent": intent}
    requests = [(topic, msgspec.convert({"metadata": metadata, "spec": spec}, EvictionRequest))]

    found = list(list_unrecorded_withdrawals(requests, {topic} if is_recorded else set()))

    assert found == (requests if needs_record else [])
