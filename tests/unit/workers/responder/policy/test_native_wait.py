"""A native request can evict its pod at any moment, so it is wanted only while a stop may begin."""

from datetime import timedelta
from typing import Any

import pytest
from msgspec import structs
from tests.unit.workers.responder.policy.driver import POD, UID, StepDriver, eviction, only

from evictd.core.effects import Assigned, Stop, Tick
from evictd.workers.responder.policy.native_wait import RECHECK_SECONDS
from evictd.workers.responder.policy.state import LookupResult

NATIVE_POD = structs.replace(POD, runtime="kubernetes", native_responders=("acme.io/drain",))
FOUND = LookupResult(uid=UID, pod=NATIVE_POD)


def begin_wait(responder: StepDriver, **status: Any) -> None:
    plain = eviction()
    changed = structs.replace(plain, status=structs.replace(plain.status, **status))
    responder(Assigned(eviction=changed))
    assert not only(responder(FOUND), Stop)
    assert responder.state.wants_native_request


def test_expiration_ends_the_wait_without_the_controller() -> None:
    responder = StepDriver()
    begin_wait(responder, expiration_time=responder.now.utc + timedelta(seconds=60))
    responder(Tick(), after=60)
    assert not only(responder(FOUND), Stop)
    assert not responder.state.wants_native_request

    responder(Assigned(eviction=eviction()))
    responder(FOUND)
    assert responder.state.wants_native_request


@pytest.mark.parametrize(
    "update",
    [eviction(dry_run=True), eviction("Canceled"), None],
    ids=["dry-run", "canceled", "deleted"],
)
def test_changed_eviction_ends_the_wait_before_the_next_check(update: Any) -> None:
    responder = StepDriver()
    begin_wait(responder)
    responder(Assigned(eviction=update), after=RECHECK_SECONDS / 2)
    assert not responder.state.wants_native_request
