"""Check docs/guides/responders.md and docs/guides/writing-a-responder.md against the code."""

import re
from pathlib import Path
from typing import Any

import anyio
import pytest
from tests.responder.factories import make_work

from evictd.responder import CancelReason, Responder, Work
from evictd.responder.api import TIMEOUT_SECONDS
from evictd.responder.command_hook import build_environment

MANUAL = Path(__file__).parents[2] / "docs"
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


async def drain(_work: Work) -> None:
    """Stand in for the handler in the documented example."""
    await anyio.sleep(100)


(SHOWN,) = re.findall(r"```python\n(from evictd.testing.*?)```", TEXT, re.DOTALL)
NAMES: dict[str, Any] = {"Responder": Responder, "drain": drain}
exec(SHOWN, NAMES)  # noqa: S102 - runs the documented example


@pytest.mark.looptime
async def test_documented_example_passes() -> None:
    await NAMES["test_withdrawal_cancels_the_handler"]()
