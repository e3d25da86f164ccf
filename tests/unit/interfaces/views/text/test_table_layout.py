"""Tables fit a terminal, and lose nothing there or in a pipe."""

import sys
from collections import Counter

import pytest

from evictd.interfaces.views.text.formatting import format_table

COLUMNS = ("NAME", "SIZE", "REMEDY", "AGE", "COMMAND")
REMEDY = "add `max-size: 10m` to the service, and recreate the container to rotate its log"
ROW = ("shop/web", "1Gi", REMEDY, "5m", "sudo du '/srv/my  files'")


def show(monkeypatch: pytest.MonkeyPatch, width: int, *, terminal: bool = True) -> list[str]:
    monkeypatch.setenv("COLUMNS", str(width))
    monkeypatch.setattr(sys.stdout, "isatty", lambda: terminal)
    return "\n".join(format_table(COLUMNS, [ROW], indent=2)).splitlines()


def test_text_wraps_and_later_columns_move_below(monkeypatch: pytest.MonkeyPatch) -> None:
    assert show(monkeypatch, 60) == [
        "  NAME      SIZE  REMEDY",
        "  shop/web  1Gi   add `max-size: 10m` to the service, and",
        "                  recreate the container to rotate its log",
        "      age: 5m  command: sudo du '/srv/my  files'",
    ]


def test_every_width_keeps_all_words_and_whole_commands(monkeypatch: pytest.MonkeyPatch) -> None:
    for width in range(1, 140):
        lines = show(monkeypatch, width)
        text = "\n".join(lines)
        assert Counter(" ".join(ROW).split()) <= Counter(text.split())
        assert ROW[-1] in text
        assert "`max-size: 10m`" in text
        assert max(map(len, lines)) <= max(width, len(f"      command: {ROW[-1]}"))


def test_pipe_gets_one_line_per_row(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = show(monkeypatch, 20, terminal=False)
    assert (lines, len(lines)) == (show(monkeypatch, 200), 2)
