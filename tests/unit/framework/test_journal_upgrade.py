"""Journal rows that an earlier version wrote during an eviction must load without loss.

A failure means that a stored field was renamed, moved or removed. Restore its stored name, or
increase `FORMAT` in `framework/journal/store.py` and handle the old format explicitly.
"""

import json
from pathlib import Path
from typing import Any

import pytest
from tests.compat.stored_formats import JOURNAL_TYPES, find_lost_fields

from evictd.framework.journal.interface import Codec
from evictd_schemas.topics import Role

FIXTURES = Path(__file__).parents[2] / "fixtures" / "journal"


@pytest.mark.parametrize("role", JOURNAL_TYPES)
def test_rows_from_an_earlier_version_lose_no_fields(role: Role) -> None:
    rows = json.loads((FIXTURES / f"{role}.json").read_text())
    assert rows
    codec: Codec[Any, Any] = Codec(*JOURNAL_TYPES[role])
    for row in rows:
        texts = (json.dumps(row[name]).encode() for name in ("state", "effects"))
        state, effects = codec.write(*codec.read(*texts))
        assert state is not None
        assert [*find_lost_fields(row["state"], json.loads(state))] == []
        assert [*find_lost_fields(row["effects"], json.loads(effects))] == []


def test_comparison_detects_lost_fields() -> None:
    assert [*find_lost_fields({"a": {"b": 1}, "c": None}, {"a": {"bb": 1}})] == [".a.b"]
    assert [*find_lost_fields([1, 2], [1])] == [""]
