"""The files that are recorded for a new release."""

import json
from pathlib import Path

import pytest
from tests.compat.record import record_release


def test_record_has_stored_names_and_is_never_overwritten(tmp_path: Path) -> None:
    directory = tmp_path / "release"
    record_release(directory)
    names = json.loads((directory / "stored-names.json").read_text())
    assert ".evictions" in names["controller state"]
    with pytest.raises(FileExistsError):
        record_release(directory)
