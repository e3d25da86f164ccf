"""`evictd history` lists finished evictions from the journal."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
from click.testing import Result
from tests.unit.interfaces.cli.journals import evictions, journal_with
from tests.unit.interfaces.views.bus import DRAIN, EVICTED, NODE

from evictd.core.errors import HostError, NotFoundError
from evictd.interfaces.views.reports import history
from evictd_schemas import Eviction

Run = Callable[..., Result]


def test_row_shows_outcome_requester_duration_and_reason(offline_run: Run, host_root: Path) -> None:
    journal_with(host_root, *evictions(*EVICTED))
    result = offline_run("history")
    assert result.exit_code == 0
    head, row = result.stdout.splitlines()
    cells = dict(zip(head.split("  "), row.split("  "), strict=False))
    assert cells["ENDED"].startswith("2026-11-30T08:09:40Z")
    assert row.split()[1:] == [
        NODE,
        "shop/web",
        "Evicted",
        "command",
        "line",
        DRAIN,
        "40s",
        "node",
        "maintenance",
    ]


@pytest.mark.parametrize("command", ["history", "report"])
def test_fleet_center_refers_to_the_node(
    offline_run: Run, host_root: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    journal_with(host_root, *evictions(*EVICTED))  # The central host is also a node.
    monkeypatch.setenv("EVICTD_NODE", "fleet-center")
    error = offline_run(command, "--node", "edge-2").exception
    assert isinstance(error, NotFoundError)
    assert "run this command on edge-2" in str(error)


def test_simulated_stop_is_marked() -> None:
    (eviction,) = evictions(*EVICTED)
    replace = msgspec.structs.replace
    responder = replace(eviction.status.responders[0], simulated=True)
    simulated = replace(eviction, status=replace(eviction.status, responders=(responder,)))
    assert "Evicted (simulated)" in history.build_history_item(simulated).cells


def test_json_contains_the_evictions(offline_run: Run, host_root: Path) -> None:
    (eviction,) = evictions(*EVICTED)
    journal_with(host_root, eviction)
    result = offline_run("history", "-o", "json")
    assert msgspec.json.decode(result.stdout, type=list[Eviction]) == [eviction]


@pytest.mark.parametrize(
    ("options", "count"),
    [
        (("--workload", "shop/web"), 1),
        (("--workload", "web"), 1),
        (("--workload", "db"), 0),
        (("--node", NODE), 1),
        (("--node", "other"), 0),
        (("--evicted",), 1),
    ],
)
def test_filters(offline_run: Run, host_root: Path, options: tuple[str, ...], count: int) -> None:
    journal_with(host_root, *evictions(*EVICTED))
    result = offline_run("history", "-o", "name", *options)
    assert len(result.stdout.splitlines()) == count
    assert result.stderr == ("" if count else "no finished evictions match the filters\n")


def test_missing_journal_exits_4(evictd_process: Callable[..., Any], tmp_path: Path) -> None:
    result = evictd_process("history", EVICTD_STATEFOLDER=str(tmp_path / "none"))
    assert result.returncode == 4
    assert "no history yet" in result.stderr


def test_unreadable_journal_suggests_sudo(host_root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = journal_with(host_root)

    def refuse(_: Path) -> None:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(Path, "stat", refuse)
    with pytest.raises(HostError, match="Permission denied; try sudo"):
        history.read_finished_evictions(path)
