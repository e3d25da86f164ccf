"""The functions that docs/development/from-sample-to-restore.md names handle a leak."""

import re
import sys
from pathlib import Path
from pkgutil import resolve_name

import pytest
from tests.simulation.reactive_host import ReactiveHost

from evictd.core import structs
from evictd.interfaces.simulation.clock import START
from lab.incidents.notifications import deliver_events

PAGE = (Path(__file__).parents[2] / "docs/development/from-sample-to-restore.md").read_text()
NAMES = re.findall(r"^\| `([\w.]+)` \|", PAGE, re.MULTILINE)
REPLACED_BY_SIMULATION = ("workers.collector.", "runtimes.")


def test_every_name_is_a_function():
    assert len(NAMES) == len(re.findall(r"^\| (?!Function )", PAGE, re.MULTILINE)) > 20
    assert [name for name in NAMES if not callable(resolve_name(f"evictd.{name}"))] == []


@pytest.mark.looptime
async def test_leak_runs_the_named_functions():
    called, host = set(), ReactiveHost("candidates: all")
    host.deploy("api", 200)
    async with host.running():
        host.grow("api", 200)
        sys.setprofile(lambda frame, _event, _argument: called.add(frame.f_code))
        try:
            await host.run_until(lambda: host.events("Restored"))
            events = [structs.replace(event, time=START) for event in host.list_events()]
            (message,) = await deliver_events(events)
        finally:
            sys.setprofile(None)
    assert message.title.endswith("/api restarted (vps)")
    simulated = (name for name in NAMES if not name.startswith(REPLACED_BY_SIMULATION))
    assert [
        name for name in simulated if resolve_name(f"evictd.{name}").__code__ not in called
    ] == []
