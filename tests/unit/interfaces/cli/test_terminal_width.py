"""`status`, `doctor` and `report` fit a terminal, and write whole lines to a pipe."""

from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import Result
from tests.unit.interfaces.cli.recorded_incidents import event, pressure, record

from evictd.interfaces.cli import doctor, status
from evictd.interfaces.doctor.checks.findings import problem
from evictd.interfaces.views.status import NodeStatus
from evictd.interfaces.views.text import formatting
from evictd.interfaces.views.text.table_layout import wrap_line

COMMAND = "`evictd restore --all --node a-host-with-a-long-name`"
TEXT = f"{'some words ' * 9}and then run {COMMAND}, which {'is enough ' * 9}".strip()


def use_terminal(monkeypatch: pytest.MonkeyPatch, columns: int) -> None:
    monkeypatch.setattr(formatting, "is_terminal", lambda: True)
    monkeypatch.setenv("COLUMNS", str(columns))


@pytest.mark.parametrize("columns", [60, 80, 100])
def test_status_and_doctor_wrap_between_words(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], columns: int
) -> None:
    def render() -> str:
        status._print(NodeStatus(node="vps", source="bus", mode="act", notes=(TEXT,)), "table")
        finding = problem("engine", TEXT, means=TEXT, remedy=TEXT)
        return capsys.readouterr().out + "\n".join(doctor.format_finding(finding))

    piped = render()
    use_terminal(monkeypatch, columns)
    wrapped = render()
    assert piped.count(TEXT) == wrapped.count(COMMAND) == 4
    assert max(map(len, wrapped.splitlines())) <= columns
    assert wrapped.split() == piped.split()


def test_report_wraps_its_advice(
    offline_run: Callable[..., Result], host_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    offender = {"workload": "shop/web", "excess": "memory", "normal": 1 << 26, "peak": 1 << 30}
    record(host_root, pressure(3, "True"), event(2, "Evicted", offender=offender))
    assert max(map(len, offline_run("report").stdout.splitlines())) > 80
    use_terminal(monkeypatch, 80)
    assert max(map(len, offline_run("report").stdout.splitlines())) <= 80


@pytest.mark.parametrize("command", [COMMAND, 'EARLYOOM_ARGS="-m 3,1 -s 5,2 --avoid sshd"'])
def test_command_that_is_wider_than_the_terminal_stays_whole(command: str) -> None:
    assert wrap_line(f"fix:  set {command} now", 6, 30) == ["fix:  set", command, "      now"]
