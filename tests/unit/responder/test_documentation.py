"""Check docs/guides/responders.md and docs/guides/writing-a-responder.md against the code."""

import re
import subprocess
import sys
from pathlib import Path

from tests.unit.responder.factories import make_work

from evictd.responder import CancelReason, Responder
from evictd.responder.api import TIMEOUT_SECONDS
from evictd.workers.responder.hooks.command_hook import build_environment

MANUAL = Path(__file__).parents[3] / "docs"
TEXT = (MANUAL / "guides/writing-a-responder.md").read_text()


def test_every_cancel_reason_is_documented() -> None:
    rows = re.findall(r"^\| `([a-z ]+)` \|", TEXT, re.MULTILINE)
    assert set(rows) >= {str(ending) for ending in CancelReason}


def test_documented_variables_match_command_environment() -> None:
    assert set(re.findall(r"EVICTION_[A-Z_]+", TEXT)) == set(
        build_environment(make_work("web"), {})
    )


def test_every_registration_field_is_documented() -> None:
    fields = set(Responder.__dataclass_fields__) - {"name", "respond", "restore"}
    named = set(re.findall(r"`([a-z_]+)`", TEXT))
    assert fields <= named
    assert f"({TIMEOUT_SECONDS:g} s)" in (MANUAL / "guides/responders.md").read_text()


def test_documented_test_passes_with_the_documented_handler(tmp_path) -> None:
    handler, test = re.findall(r"```python\n(.*?)```", TEXT, re.DOTALL)
    (tmp_path / "drainer.py").write_text(handler)
    (tmp_path / "test_drainer.py").write_text(test)

    command = [sys.executable, "-m", "pytest"]
    result = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False
    )
    assert result.returncode == 0, result.stdout
    assert "1 passed" in result.stdout
