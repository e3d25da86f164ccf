"""The state files that releases since 0.2.0 wrote keep their effect."""

import asyncio
import json
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from aiohttp.test_utils import make_mocked_request
from tests.compat.conftest import for_releases_with, read_recording_time

from evictd.app.config_files import find_saved
from evictd.bus.broker.mosquitto import BrokerDirectory
from evictd.config import load_text
from evictd.core.usage import history as usage_history
from evictd.interfaces.gateway import sessions
from evictd.interfaces.gateway.node_history import load_local_history, load_snapshots
from evictd.system.clock import LoopClock
from evictd.system.concurrency import inline
from evictd.system.storage import reserved_file
from evictd.system.storage.stored_holds import read_stored_holds
from evictd.workers.responder import steering
from evictd.workers.responder.hold_file import Holds

MIB = 1 << 20


@pytest.fixture
def forbid_blocking_calls():
    """Allow them, because these tests read files inline."""


@pytest.fixture
def state(release, tmp_path):
    return shutil.copytree(release / "state", tmp_path / "state")


@for_releases_with("state/usage-history")
def test_usage_history_has_each_workload_and_its_peak(state):
    history = usage_history.decode((state / usage_history.FILE_NAME).read_bytes())
    series = history["memory.available"].series
    peaks = [max(series[f"pods/{name}"].usage) / MIB for name in ("batch", "web", "api")]
    assert peaks == [724, 50, 50]


@for_releases_with("state/accepted-holds.json")
def test_accepted_hold_still_applies(release, state):
    written = read_recording_time(release)
    (hold,) = read_stored_holds(state, "edge-7", written).values()
    assert (hold.include_hard, (hold.until - written).days) == (True, 20)


@for_releases_with("state/accepted-holds.json.spare")
def test_holds_are_written_to_the_reserved_space(release, state):
    file = state / "accepted-holds.json"
    reserved = (state / "accepted-holds.json.spare").stat()
    reserved_file.write(file, b"{}")
    assert (file.stat().st_ino, file.stat().st_size) == (reserved.st_ino, reserved.st_size)
    assert read_stored_holds(state, "edge-7", read_recording_time(release)) == {}


@for_releases_with("state/raised-oom-scores.json")
async def test_raised_oom_score_is_restored_at_startup(state, monkeypatch):
    file, restored = state / steering.FILE_NAME, asyncio.Queue()
    boot_id = json.loads(file.read_text())["bootId"]
    monkeypatch.setattr(steering, "read_boot_id", lambda _proc: boot_id)
    monkeypatch.setattr(steering, "restore_scores", lambda _, raised: restored.put_nowait(raised))
    clock = LoopClock()
    context = SimpleNamespace(node="lab", clock=clock, run_blocking=inline, rules=lambda _: None)
    service = steering.Steering(context, Mock(), Holds(None, inline, clock), file)

    task = asyncio.create_task(service.run())
    try:
        (raised,) = await asyncio.wait_for(restored.get(), 30)
    finally:
        task.cancel()
        await asyncio.wait([task])
    assert (raised.target.name, raised.score, raised.original) == ("x", 989, 0)


@for_releases_with("state/gateway-sessions.json")
async def test_browser_stays_signed_in(release, state, monkeypatch):
    browser = json.loads((release / "browser-session.json").read_text())
    monkeypatch.setattr(sessions.time, "time", read_recording_time(release).timestamp)
    headers = {
        "Host": browser["host"],
        "Cookie": browser["cookie"],
        "X-CSRF-Token": browser["csrfToken"],
    }
    request = make_mocked_request("POST", "/api/v1/session", headers, loop=Mock())
    opened = sessions.Sessions(browser["token"], state / sessions.SESSIONS_FILE)
    await opened.load()
    assert opened.is_signed_in(request)
    opened.check_csrf_token(request)


@for_releases_with("state/broker-logins.json")
def test_broker_keeps_its_passwords_and_port(release, state):
    directory = BrokerDirectory(state)
    assert directory.logins() == json.loads((release / "state/broker-logins.json").read_text())
    assert directory.record() == json.loads((release / "state/broker-record.json").read_text())


@for_releases_with("state/gateway-reliefs.json")
def test_gateway_shows_what_an_eviction_freed(release, state):
    with closing(sqlite3.connect(state / "controller.journal")) as database:
        database.executescript((release / "controller.sql").read_text())
    history = load_local_history("edge-7", state)
    asyncio.run(load_snapshots(history, state))
    (eviction,) = history.list_evictions(10)
    assert (eviction.relief.state, eviction.relief.actual) == ("Effective", 724 * MIB)


@for_releases_with("state/all.last-valid-configuration.json")
def test_last_valid_configuration_replaces_a_broken_file(state, monkeypatch):
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(state))
    file = (state / "configuration-file").read_text().strip()
    saved = find_saved(Path(file), "mode: [")
    assert load_text(saved.text, saved.file).configuration.mode == "act"
