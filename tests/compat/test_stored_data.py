"""Data written by earlier releases opens without loss.

msgspec ignores unknown fields, so a renamed field would silently take its default after an upgrade.
To rename a stored field or class, keep its encoded name with `field(name=...)` or `tag=...`.
"""

import json
import re
import sqlite3
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner
from tests.compat.conftest import FIXTURES, for_releases_with
from tests.compat.stored_formats import JOURNAL_TYPES, STORED_TYPES, find_lost_fields
from tests.compat.stored_names import stored_names

from evictd.framework.journal.sqlite import SqliteJournal
from evictd.interfaces.cli.simulate import replay_command
from evictd.interfaces.simulation.recording import parse_recording
from evictd.interfaces.simulation.replay import replay
from evictd.runtimes.docker.reclaim.image_usage_file import ImageUsageStore
from evictd.runtimes.systemd.dependents import DependentsStore, StopRecord
from evictd.system.concurrency import in_thread
from evictd.workers.controller.withdrawals import Retention, Withdrawals
from evictd_schemas import Target
from evictd_schemas.topics import Role

RELEASE = Path(__file__).parents[1] / "fixtures" / "release-0.1.0"
RECORDING = (RELEASE / "recording.jsonl").read_bytes()


@for_releases_with("stored-names.json")
def test_stored_names_are_pinned(release):
    for subject, names in json.loads((release / "stored-names.json").read_text()).items():
        assert set(names).difference(*map(stored_names, STORED_TYPES[subject])) == set(), subject


@pytest.fixture
def stored_rows(release, role, tmp_path):
    """Restore a journal whose worker ended while an eviction was in progress."""
    with closing(sqlite3.connect(tmp_path / "journal")) as database:
        database.executescript((release / f"{role}.sql").read_text())
        rows = database.execute("SELECT key, state, effects FROM rows WHERE state IS NOT NULL")
        return {key: [json.loads(state), json.loads(effects)] for key, state, effects in rows}


@pytest.mark.parametrize("role", JOURNAL_TYPES)
@for_releases_with("controller.sql")
async def test_journal_opens_without_loss(role, stored_rows, tmp_path):
    async with SqliteJournal(tmp_path / "journal", *JOURNAL_TYPES[role]) as journal:
        rows = {row.key: [row.state, row.effects] for row in await journal.rows()}
    assert len(stored_rows) > 1
    assert list(find_lost_fields(stored_rows, json.loads(msgspec.json.encode(rows)))) == []


@pytest.mark.parametrize(("release", "role"), [(FIXTURES / "release-0.7.0", Role.CONTROLLER)])
async def test_withdrawals_still_cover_their_requests(role, stored_rows, tmp_path):
    """Of five requests, one was withdrawn and one deleted, both without the retain flag."""
    async with SqliteJournal(tmp_path / "journal", *JOURNAL_TYPES[role]) as journal:
        withdrawals = Withdrawals(journal.hold)
        withdrawals.load(await journal.records())
    covered = {}
    for key in stored_rows:
        node, namespace, name, uid = key.split("/")
        topic = f"evictd/v1/{node}/evictionrequests/acme.io/mover/{namespace}/{name}"
        if withdrawals.covers(topic, msgspec.convert({"pod": {"name": name, "uid": uid}}, Target)):
            covered[name] = withdrawals.get_retention(topic)
    assert covered == dict.fromkeys(("drain-withdrawn", "drain-deleted"), Retention.CONFIRMED)


@for_releases_with("image-uses")
async def test_image_usage_file_opens(release, tmp_path):
    usage = await ImageUsageStore(release / "image-uses", tmp_path, in_thread).load()
    assert usage.unused_seconds == {"sha256:old": 86400.0}
    assert usage.last_event.container_id == "c0ffee"


@for_releases_with("systemd-companions")
async def test_systemd_dependents_file_opens(release):
    stopped = await DependentsStore(release / "systemd-companions", in_thread).load()
    assert stopped == {"web.service": StopRecord(uid="1", names=("web.socket",))}


def replay_bytes(content):
    return replay(parse_recording(content.splitlines(keepends=True), "recording"))


@for_releases_with("recording.jsonl")
def test_recording_replays_regardless_of_wording(release):
    recording = (release / "recording.jsonl").read_bytes()
    reworded = recording.replace(b'"message":"', b'"message":"x ').replace(b'"why":"', b'"why":"x ')
    report = replay_bytes(reworded)
    assert sum(report.compared.values()) > 2
    assert report.differences == ()


@pytest.mark.parametrize(
    ("recorded", "altered"),
    [
        (b'"action":"Evict"', b'"action":"Wait"'),
        (b'"verdict":"Victim"', b'"verdict":"Protected"'),
        (b'"met":true', b'"met":false'),
    ],
)
def test_replay_reports_an_altered_decision(recorded, altered):
    assert replay_bytes(RECORDING.replace(recorded, altered)).differences


def test_replay_says_that_the_release_had_other_rules():
    result = CliRunner().invoke(replay_command, [str(RELEASE / "recording.jsonl")])
    assert result.exit_code == 0
    assert "the recording was made with different decision logic (revision 1, " in result.output


@pytest.mark.parametrize("field", [b"rankingTotal", b"quantity", b"usage"])
def test_field_added_since_the_recording_is_no_difference(field):
    older, removed = re.subn(rb'"%s":\d+,' % field, b"", RECORDING)
    assert removed
    assert replay_bytes(older).differences == ()


def test_missing_map_entry_is_a_difference():
    assert replay_bytes(re.sub(rb'"judged":{[^}]*}', b'"judged":{}', RECORDING)).differences


def test_complete_last_line_needs_no_newline():
    lines = RECORDING.rstrip().splitlines(keepends=True)
    assert len(parse_recording(lines, "recording").lines) == len(lines) - 1
