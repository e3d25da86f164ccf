"""Requests for a pod that the node's latest observation does not list."""

from string import ascii_lowercase
from typing import Any
from uuid import uuid4

import pytest
from msgspec import structs
from tests.unit.workers.controller.service.harness import (
    DEFAULT,
    OTHER,
    WEB,
    ControllerHarness,
    web,
)

from evictd.rules.eviction_requests.unlisted_targets import OBSERVATION_DELAY_SECONDS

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


@pytest.mark.parametrize(
    ("count", "listed"),
    [
        (0, "no pods in namespace shop"),
        (1, "shop/a"),
        (11, ", ".join(f"shop/{name}" for name in "abcdefghij") + " and 1 more"),
    ],
)
async def test_refusal_reveals_no_other_namespace(
    harness: ControllerHarness, count: int, listed: str
) -> None:
    pods = [
        web(uid=str(uuid4()), namespace=namespace, name=name)
        for namespace, names in (("bank", ascii_lowercase), ("shop", ascii_lowercase[:count]))
        for name in names
    ]
    await harness.begin()
    await harness.observe(*pods)
    await harness.request(pod="missing")
    await harness.advance(OBSERVATION_DELAY_SECONDS + 0.1)
    message = harness.event("EvictionFailed")["data"]["message"]
    assert message == f"Target pod not found. Node edge lists {listed}."


async def test_request_may_overtake_the_observation_of_its_target(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request(uid=OTHER)
    await harness.advance(OBSERVATION_DELAY_SECONDS / 2)
    await harness.observe(web(uid=OTHER))
    await harness.advance(OBSERVATION_DELAY_SECONDS)
    assert harness.states() == {DEFAULT: "Active"}


@pytest.mark.parametrize("earlier", ["no observation", "another pod", "a deleted observation"])
@pytest.mark.parametrize("fields", [{}, {"intervalSeconds": 60}], ids=["by hand", "collector"])
async def test_observation_reaches_a_request_that_is_still_queued(
    harness: ControllerHarness, earlier: str, fields: dict[str, Any]
) -> None:
    await harness.start()
    if earlier != "no observation":
        await harness.observe(web(uid=OTHER), **fields)
    if earlier == "a deleted observation":
        await harness.publish("evictd/v1/edge/observation", None)

    with harness.in_one_read():
        await harness.request()
        await harness.observe(web(), **fields)
    await harness.settle()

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
