"""`withdraw` says whether the stop continues, as the real controller decides it."""

import pytest
from tests.unit.workers.controller.service.harness import DEFAULT, ControllerHarness, web

from evictd.client import Cache
from evictd.interfaces.operations.withdrawals import find_own_request, withdraw_request
from evictd.interfaces.views.resources.responders import responder_warnings
from evictd_schemas.configuration import Configuration

pytestmark = pytest.mark.looptime

SAVE = "acme.io/save"


@pytest.mark.parametrize(
    ("case", "continues", "text"),
    [
        ("alone", False, "canceled; shop/web keeps running"),
        ("shared", True, "also requested by acme.io/other"),
        ("committed", True, f"{SAVE} has passed its point of no return"),
        ("signalled", True, "already been told to stop"),
        ("stopped", False, "already ended: shop/web was evicted"),
        ("offline", None, "has not confirmed"),
    ],
)
async def test_result(case, continues, text):
    node = ControllerHarness()
    cache = Cache(node.router)
    node.router.attach(cache)
    await node.begin()
    if case == "committed":
        await node.register(SAVE, status="ready")
    await node.request()
    if case == "shared":
        await node.request(requester="acme.io/other")
    elif case == "offline":
        await node.kill()
    elif case != "alone":
        responder = SAVE if case == "committed" else DEFAULT
        await node.report(responder, pointOfNoReturn=True, targetGone=case == "stopped")
    result = await withdraw_request(cache, find_own_request(cache, "web", "acme.io/mover"))
    await node.kill()
    assert result.stop_continues is continues
    assert text in result.message


@pytest.mark.parametrize(
    ("status", "text"), [("lost", "evictions skip it"), ("disconnected", "withdraw the request")]
)
async def test_status_warns_of_a_responder_that_left_during_its_work(status, text):
    node = ControllerHarness()
    cache = Cache(node.router)
    node.router.attach(cache)
    await node.start()
    await node.observe(web())
    await node.register(SAVE, status="ready")
    await node.request()
    await node.register(SAVE, status=status)
    (warning,) = map(str, responder_warnings(cache, Configuration(), "edge"))
    await node.kill()
    assert text in warning
