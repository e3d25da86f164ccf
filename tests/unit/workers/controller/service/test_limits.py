"""Limits on the size of outside input and on the rate of rejections."""

from unittest.mock import Mock

import pytest
from tests.unit.workers.controller.service.harness import DEFAULT, ControllerHarness, request_topic

from evictd.framework import node_ownership
from evictd.framework.decoder import REJECTIONS_BURST
from evictd.rules.eviction_requests import reconcile
from evictd.workers.controller import responder_registry, target_index

pytestmark = pytest.mark.looptime

LARGE = {"message": "x" * 10_000}


@pytest.fixture(autouse=True)
def small_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(target_index, "REQUEST_BYTES_MAX", 25_000)
    monkeypatch.setattr(responder_registry, "REGISTRATION_BYTES_MAX", 700)


async def test_budget_refuses_growth_until_a_request_is_deleted(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request("c")
    for name in "abc":
        await harness.request(name, reason=LARGE)
    assert "of the controller's 25000 bytes" in harness.event("MessageRejected")["data"]["message"]
    await harness.withdraw("a")
    await harness.request("c", reason=LARGE)
    await harness.request(requester="evictd.io/node-pressure", type="Hard", reason=LARGE)
    assert harness.worker.decoder.rejected == 1
    assert harness.states() == {DEFAULT: "Active"}


async def test_budget_applies_to_retained_requests(harness: ControllerHarness) -> None:
    for name in "abcde":
        await harness.request(name, reason=LARGE)
    await harness.begin()
    accepted = [name for name in "abcde" if harness.status(name).generation]
    assert len(accepted) == 2
    await harness.kill()
    await harness.start()
    assert [name for name in "abcde" if harness.status(name).generation] == accepted


async def test_registrations_have_a_budget(harness: ControllerHarness) -> None:
    await harness.begin()
    for name in "aba":
        await harness.register(f"acme.io/{name}", status="ready", priority=10_000)
    assert harness.worker.decoder.rejected == 1
    assert "registrations already use" in harness.event("MessageRejected")["data"]["message"]


async def test_rejections_are_rate_limited_and_counted(harness: ControllerHarness) -> None:
    await harness.begin()
    for number in range(REJECTIONS_BURST + 50):
        harness.router.publish(request_topic(f"r{number}", "acme.io/x"), b"{", retain=False)
    assert len(harness.recorder.events) == REJECTIONS_BURST
    await harness.advance(1)
    await harness.request(intent="Unknown")
    assert harness.event("MessageRejected")["data"]["suppressed"] == 50


async def test_deleting_requests_does_not_evade_the_budget(
    harness: ControllerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(target_index, "ORPHAN_BYTES_MAX", 5_000)
    await harness.begin()
    await harness.request("a", reason=LARGE)
    await harness.withdraw("a")
    await harness.request("b")
    assert "retry in a minute" in harness.event("MessageRejected")["data"]["message"]
    await harness.advance(61)
    await harness.request("b")
    assert harness.status("b") is not None


async def test_message_for_a_node_beyond_the_limit_is_answered(harness, monkeypatch):
    monkeypatch.setattr(node_ownership, "NODES_MAX", 1)
    await harness.begin()
    await harness.publish(request_topic("move", "acme.io/mover").replace("edge", "other"), {})

    notice = harness.event("MessageIgnored")["data"]
    assert (notice["cause"], notice["topic"].split("/")[2]) == ("UnservedNode", "other")


async def test_withdrawal_syncs_only_its_own_request(harness, monkeypatch):
    await harness.begin()
    for number in range(20):
        await harness.request(f"move-{number}")
    monkeypatch.setattr(reconcile, "sync_request", sync := Mock(wraps=reconcile.sync_request))

    await harness.request("move-7", intent="Withdrawn")

    assert sync.call_count == 1


async def test_burst_of_requests_shares_syncs_and_keeps_every_event(harness, monkeypatch):
    await harness.begin()
    requesters = [f"acme.io/team-{number}" for number in range(20)]
    monkeypatch.setattr(reconcile, "sync_metadata", sync := Mock(wraps=reconcile.sync_metadata))

    with harness.in_one_read():
        for requester in requesters:
            await harness.request(requester=requester)
        for requester in requesters:
            await harness.request(requester=requester, intent="Withdrawn")
        await harness.request(requester="acme.io/late")
    await harness.settle()

    assert sync.call_count < len(requesters)
    assert harness.reasons().count("EvictionRequested") == 21
    assert harness.reasons().count("RequesterWithdrew") == 19
    assert harness.eviction_result("pod-1-web") == ("True", "CanceledDueToNoRequesters")
    assert harness.eviction_result("pod-2-web")[0] == "False"
