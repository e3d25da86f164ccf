"""The state directory and the fleet directory of each release keep working."""

import asyncio
import json
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner
from tests.compat.conftest import for_releases_with, read_recording_time

from evictd.app.hold_file import read_holds
from evictd.config import load_text
from evictd.interfaces.cli.commands import evictd
from evictd.interfaces.gateway.node_history import load_local_history, load_snapshots


@pytest.fixture
def state(release: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The state of a node that evicted `batch` under memory pressure and was then put on hold."""
    directory = shutil.copytree(release / "state", tmp_path / "state")
    with closing(sqlite3.connect(directory / "controller.journal")) as database:
        database.executescript((release / "controller.sql").read_text())
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(directory))
    return directory


def run(*arguments: object) -> str:
    result = CliRunner().invoke(evictd, [*map(str, arguments)], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


@for_releases_with("state")
def test_pressure_log_is_reported(state: Path) -> None:
    (episode,) = json.loads(run("report", "--since", "inf", "-o", "json"))["episodes"]
    assert (episode["condition"], episode["interrupted"]) == ("MemoryPressure", False)
    evicted = [event["workloads"] for event in episode["events"] if event["reason"] == "Evicted"]
    assert evicted == [["pods/batch"]]


@for_releases_with("state")
def test_gateway_history_opens(release: Path, state: Path) -> None:
    history = load_local_history("edge-7", state)
    asyncio.run(load_snapshots(history, state))
    series = history.signals.read(read_recording_time(release).timestamp() + 600, 3600)
    assert min(filter(None, series.signals["memory.available"])) == 200 << 20
    assert [row.workload for row in history.list_evictions(10)] == ["pods/batch"]
    assert len(history.list_events(100)) == (state / "events.jsonl").read_text().count(
        "/edge-7/events/"
    )


@for_releases_with("state/hold")
def test_hold_file_opens(release: Path, state: Path) -> None:
    written = read_recording_time(release)
    (hold,) = read_holds(state / "hold", written)
    assert (hold.include_hard, (hold.until - written).days) == (True, 20)


@for_releases_with("fleet")
def test_fleet_keeps_its_logins_when_one_is_added(release: Path, tmp_path: Path) -> None:
    fleet = shutil.copytree(release / "fleet", tmp_path / "fleet")
    run("fleet", "add-node", fleet, "edge-8")
    logins = json.loads(run("fleet", "list", fleet, "-o", "json"))["items"]
    assert [login["name"] for login in logins] == ["edge-7", "edge-8", "mover", "operator"]
    for name in ("broker/passwd", "broker/acl"):
        released = (release / "fleet" / name).read_text().splitlines()
        assert set(released) < set((fleet / name).read_text().splitlines())


@pytest.mark.parametrize("name", ["operator.yaml", "logins/mover.yaml", "nodes/edge-7/evictd.yaml"])
@for_releases_with("fleet")
def test_fleet_configuration_loads(release: Path, name: str) -> None:
    configuration = load_text((release / "fleet" / name).read_text(), name).configuration
    assert (configuration.bridge.broker or configuration.broker) == "mqtts://hub.example.com:8883"
