"""Record the stored names of this version: python -m tests.compat.record

If a release changes what evictd stores, also add these files from a test node to its directory,
with the names and sizes that the tests expect. Other stored files need their own test.

- `controller.sql`, `responder.sql`: `sqlite3 ROLE.journal .dump`, with evictd killed while it
  evicts two workloads. Prepend `PRAGMA user_version = N;` with the journal's value.
- `recording.jsonl`: `evictd record recording.jsonl` during an eviction under pressure.
- `state/`: the state directory without journals and `broker/`, after that eviction, a dashboard
  login, `evictd hold 481h --include-hard` and a clean stop. Add `raised-oom-scores.json` from a
  moment at which a score is raised.
- `browser-session.json`: the token, `Host` header, cookie and CSRF token of that login.
- `pending-restores.json`: the Decision, `Stopped` records and clock of the evictor's test harness,
  in the incidents of `test_pending_restores.py`.
- `disk-inventory.json`, `state/disk-history`: the retained `disk` message and the history of a
  Docker host, after two minutes and a clean stop.
- `addresses.json`, `all.last-valid-references.json`, `gateway-limitations.json`, `restarts.json`,
  `gateway-notifications.json`, `gateway-alarms.json`, `gateway-token`, `pinned-images.json`: what
  the release writes in the situations of `test_worker_files.py`.
- `fleet/`: the result of `evictd fleet init`, `add-node` and `add-login`.
"""

import json
import sys
from importlib.metadata import version
from pathlib import Path
from typing import Any

from tests.compat.conftest import FIXTURES
from tests.compat.stored_formats import STORED_TYPES
from tests.compat.stored_names import stored_names


def record_release(directory: Path) -> None:
    """Create the directory of a release. An existing one raises `FileExistsError`."""
    names = {
        subject: sorted(set().union(*map(stored_names, kinds)))
        for subject, kinds in STORED_TYPES.items()
    }
    directory.mkdir()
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
