"""Journal rows that an earlier version wrote during an eviction must load without loss.

A failure means that a stored field was renamed, moved or removed. Restore its stored name, or
increase `FORMAT` in `infra/journal/store.py` and handle the old format explicitly.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from evictd.controller.state import TargetState
from evictd.core.effects import ControllerEffect
from evictd.infra.journal.interface import Codec
from evictd.responder.builtin.policy.state import ResponderEffect, StopState
from evictd_schemas.topics import Role

FIXTURES = Path(__file__).parents[1] / "fixtures" / "journal"
KINDS: dict[Role, tuple[Any, Any]] = {
    Role.CONTROLLER: (TargetState, ControllerEffect),
    Role.RESPONDER: (StopState, ResponderEffect),
}


def find_lost_fields(before: Any, after: Any, path: str = "") -> Iterator[str]:
    """Yield the paths of values that are missing or changed in `after`. New fields are allowed."""
    if isinstance(before, dict) and isinstance(after, dict):
        for name, value in before.items():
            yield from find_lost_fields(value, after.get(name), f"{path}.{name}")
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for number, (one, other) in enumerate(zip(before, after, strict=True)):
            yield from find_lost_fields(one, other, f"{path}[{number}]")
    elif before not in (after, None, {}, [], "", False, 0):
        yield path


@pytest.mark.parametrize("role", KINDS)
def test_rows_from_an_earlier_version_lose_no_fields(role: Role) -> None:
    rows = json.loads((FIXTURES / f"{role}.json").read_text())
    assert rows
    codec: Codec[Any, Any] = Codec(*KINDS[role])
    for row in rows:
        texts = (json.dumps(row[name]).encode() for name in ("state", "effects"))
        state, effects = codec.write(*codec.read(*texts))
        assert state is not None
        assert [*find_lost_fields(row["state"], json.loads(state))] == []
        assert [*find_lost_fields(row["effects"], json.loads(effects))] == []


def test_comparison_detects_lost_fields() -> None:
    assert [*find_lost_fields({"a": {"b": 1}, "c": None}, {"a": {"bb": 1}})] == [".a.b"]
    assert [*find_lost_fields([1, 2], [1])] == [""]
