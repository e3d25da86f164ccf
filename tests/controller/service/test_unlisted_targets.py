"""Requests for a pod that the node's latest observation does not list."""

from typing import Any

import pytest
from msgspec import structs
from tests.controller.service.harness import DEFAULT, OTHER, WEB, ControllerHarness, web

from evictd.controller.unlisted_targets import OBSERVATION_DELAY_SECONDS

pytestmark = pytest.mark.looptime


@pytest.mark.parametrize(
    ("target", "message"),
    [
        ({"pod": "wbe"}, "Target pod not found. Node edge lists shop/web."),
        ({"uid": OTHER}, f"Target pod UID mismatch: expected {OTHER}, got {WEB}."),
    ],
)
@pytest.mark.parametrize("restarts", [False, True])
async def test_request_fails_without_another_hand_published_observation(
    harness: ControllerHarness, target: dict[str, Any], message: str, restarts: bool
) -> None:
    await harness.begin()
    await harness.observe(pods=None)  # signals alone leave the pod list as it is
    await harness.request(**target)
    if restarts:
        await harness.kill()
        await harness.publish("evictd/v1/edge/observation", None)
        await harness.observe(web())
        await harness.start()
    await harness.advance(OBSERVATION_DELAY_SECONDS + 0.1)
    assert harness.request_result() == ("True", "EvictionInvalid")
    assert harness.event("EvictionFailed")["data"]["message"] == message


async def test_request_may_overtake_the_observation_of_its_target(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request(uid=OTHER)
    await harness.advance(OBSERVATION_DELAY_SECONDS / 2)
    await harness.observe(web(uid=OTHER))
    await harness.advance(OBSERVATION_DELAY_SECONDS)
    assert harness.states() == {DEFAULT: "Active"}


@pytest.mark.parametrize(
    "fields", [{"intervalSeconds": 60}, {"bootId": "boot"}, {"podsComplete": False}]
)
async def test_request_waits_for_a_collector_or_a_complete_list_and_says_so(
    harness: ControllerHarness, fields: dict[str, Any]
) -> None:
    await harness.start()
    await harness.observe(web(), **fields)
    await harness.request(pod="wbe")
    await harness.advance(50)
    status = harness.status()
    assert status is not None
    assert harness.request_result() == ("False", "AwaitingEviction")
    assert "has not listed the target" in status.conditions[0].message


async def test_failure_names_ten_pods_starting_with_the_requests_namespace(
    harness: ControllerHarness,
) -> None:
    await harness.start()
    await harness.request(pod="wbe")
    others = [web(f"{OTHER[:-2]}{n:02}", namespace="jobs", name=f"job-{n:02}") for n in range(30)]
    await harness.observe(*others, web())
    message = harness.event("EvictionFailed")["data"]["message"]
    assert "lists shop/web, jobs/job-00, " in message
    assert message.endswith(", jobs/job-08 and 21 more.")


async def test_demo_node_checks_a_refused_request_again_when_it_is_republished(
    harness: ControllerHarness,
) -> None:
    harness.rules = structs.replace(harness.rules, simulated=True)
    await harness.begin()
    for count in (1, 2):
        await harness.request(uid=OTHER)
        await harness.advance(OBSERVATION_DELAY_SECONDS + 0.1)
        assert harness.reasons().count("EvictionFailed") == count
    await harness.observe(web(uid=OTHER))
    await harness.request(uid=OTHER)
    assert harness.request_result() == ("False", "Succeeded")


@pytest.mark.parametrize("change", [{"pod": "db"}, {"uid": OTHER}, {"type": "Soft"}])
async def test_forbidden_change_names_the_remedy(
    harness: ControllerHarness, change: dict[str, Any]
) -> None:
    await harness.begin()
    terms = {"type": "SoftWithDeadline", "deadlineSeconds": 60}
    await harness.request(**terms)
    await harness.request(**terms | change)
    assert "or use another request name" in harness.event("MessageRejected")["data"]["message"]
