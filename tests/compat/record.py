"""Record the public API and the stored names of this version: python -m tests.compat.record"""

import json
import sys
from importlib import import_module
from importlib.metadata import version
from pathlib import Path
from typing import Any

from tests.compat.conftest import FIXTURES
from tests.compat.surface import describe, stored_names
from tests.compat.test_stored_data import STORED_TYPES

PUBLIC_PACKAGES = ("evictd_schemas", "evictd.client", "evictd.responder", "evictd.testing")


def record_release(directory: Path) -> None:
    """Create the directory of a release. An existing one raises `FileExistsError`."""
    api = {
        f"{package.__name__}:{name}": describe(getattr(package, name))
        for package in map(import_module, PUBLIC_PACKAGES)
        for name in package.__all__
    }
    names = {
        subject: sorted(set().union(*map(stored_names, kinds)))
        for subject, kinds in STORED_TYPES.items()
    }
    directory.mkdir()
    _write_entries(directory / "api.json", api)
    _write_entries(directory / "stored-names.json", names)


def _write_entries(path: Path, entries: dict[str, Any]) -> None:
    """Write a JSON object with one entry per line."""
    lines = (f"{json.dumps(key)}: {json.dumps(value)}" for key, value in entries.items())
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    try:
        record_release(FIXTURES / f"release-{version('evictd')}")
    except FileExistsError as error:
        sys.exit(f"{error.filename} exists; set a new version in pyproject.toml and run ./test")
