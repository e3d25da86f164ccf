"""The built-in responder obeys an Eviction's `expirationTime` without the controller."""

from datetime import timedelta

from msgspec import structs
from tests.unit.workers.responder.policy.driver import POD, UID, StepDriver, eviction, only, report

from evictd.core.effects import Assigned, Stop, Tick
from evictd.workers.responder.policy.state import LookupResult

FOUND = LookupResult(uid=UID, pod=POD)


def assign(responder: StepDriver, seconds: float) -> None:
    base, time = eviction(), responder.now.utc + timedelta(seconds=seconds)
    status = structs.replace(base.status, expiration_time=time)
    responder(Assigned(eviction=structs.replace(base, status=status)))


def test_stop_begins_before_the_time() -> None:
    responder = StepDriver()
    assign(responder, 60)
    assert only(responder(FOUND, after=59), Stop)


def test_hold_that_ends_too_late_stops_nothing_until_another_request_joins() -> None:
    responder = StepDriver()
    assign(responder, 60)
    responder(structs.replace(FOUND, hold_reason="on hold"))
    responder(Tick(), after=60)
    effects = responder(FOUND)
    assert not only(effects, Stop)
    assert report(effects).message == "not stopping shop/web: the request has expired"
    responder(Assigned(eviction=eviction()))
    assert only(responder(FOUND), Stop)
