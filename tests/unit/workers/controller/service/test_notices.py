"""Events that explain why a request does less than its sender expects."""

import pytest
from tests.unit.workers.controller.service.harness import ControllerHarness, web

from evictd.workers.controller.service import POD_LIST_WAIT_SECONDS

pytestmark = pytest.mark.looptime


@pytest.mark.parametrize("has_signals", [False, True])
async def test_request_before_the_first_pod_list_says_that_it_waits(
    harness: ControllerHarness, has_signals: bool
) -> None:
    await harness.start()
    if has_signals:
        await harness.observe(pods=None)
    await harness.request()
    await harness.advance(POD_LIST_WAIT_SECONDS + 0.1)

    notice = harness.event("MessageIgnored")["data"]
    assert notice["cause"] == "MissingObservation"
    assert "publish one to evictd/v1/edge/observation" in notice["message"]

    await harness.observe(web())
    assert "ResponderActive" in harness.reasons()


async def test_request_that_overtakes_the_first_observation_gets_no_notice(
    harness: ControllerHarness,
) -> None:
    await harness.start()
    await harness.request()
    await harness.observe(web())
    await harness.advance(POD_LIST_WAIT_SECONDS + 0.1)
    assert "MessageIgnored" not in harness.reasons()


async def test_request_without_an_intent_is_told_the_choices(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request(intent="")
    assert "use one of Eviction, Withdrawn" in harness.event("MessageRejected")["data"]["message"]


@pytest.mark.parametrize(("count", "omitted"), [(10, []), (12, ["acme.io/r1", "acme.io/r0"])])
async def test_responders_beyond_the_limit_are_named_once(
    harness: ControllerHarness, count: int, omitted: list[str]
) -> None:
    await harness.begin()
    for number in range(count):
        await harness.register(f"acme.io/r{number}", status="ready", priority=2000 + number)
    await harness.request()
    await harness.report(f"acme.io/r{count - 1}", completionTime=harness.time())

    assert len(harness.states()) == 11
    assert harness.reasons().count("RespondersOmitted") == bool(omitted)
    if omitted:
        assert harness.event("RespondersOmitted")["data"]["responders"] == omitted
