"""Test doubles that need no broker, container engine or particular test framework.

- `responder_harness` runs a responder against the real controller on an in-memory node.
- `FakeRuntime` is an in-memory container runtime.

Production code never imports this package. See docs/reference/python-api.md.
"""

from evictd.bus import Router
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.runtimes import Change, ChangeKind, Listing, Workload
from evictd.system.clock import LoopClock
from evictd.testing.fake_runtime import FakeRuntime
from evictd.testing.harness import ResponderHarness, responder_harness

__all__ = [
    "Change",
    "ChangeKind",
    "FakeRuntime",
    "Listing",
    "LoopClock",
    "ResponderHarness",
    "Router",
    "StartOutcome",
    "StartResult",
    "StopOutcome",
    "StopResult",
    "Workload",
    "responder_harness",
]
