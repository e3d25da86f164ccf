"""Dry-run requests, and nodes that are not in `act` mode."""

import msgspec
import pytest
from tests.unit.workers.controller.service.harness import (
    DEFAULT,
    DRAIN,
    ControllerHarness,
    web_with_drain,
)

from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime


async def test_dry_run_activates_only_responders_that_support_it(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request(dryRun=True)
    assert harness.states() == {DRAIN: "Inactive", DEFAULT: "Active"}
    await harness.register("acme.io/preview", status="ready", supportsDryRun=True)
    await harness.request(
        name="again", dryRun=True, uid="2" + "d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
    )
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.dry_run


async def test_registered_dry_run_responder_runs_before_builtin(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.register("acme.io/preview", status="ready", supportsDryRun=True)
    await harness.request(dryRun=True)
    assert harness.states() == {"acme.io/preview": "Active", DEFAULT: "Inactive"}
    await harness.report("acme.io/preview", completionTime=harness.time())
    assert harness.states() == {"acme.io/preview": "Completed", DEFAULT: "Active"}


async def test_dry_run_ends_when_builtin_responder_completes(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request(dryRun=True)
    message = "would have stopped shop/web; mode is act"
    await harness.report(completionTime=harness.time(), message=message)
    assert harness.eviction_result() == ("True", "DryRun")
    assert harness.request_result() == ("True", "DryRun")
    data = harness.event("DryRunFinished")["data"]
    assert (data["message"], data["mode"]) == (message, "act")
    await harness.advance(3600)
    assert harness.names() == ["pod-1-web"], "a dry run is not retried"


async def test_dry_run_times_out_after_thirty_seconds(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request(dryRun=True)
    await harness.advance(29)
    assert harness.eviction_result() == ("False", "AwaitingEviction")
    await harness.advance(2)
    assert harness.eviction_result() == ("True", "DryRun")
    assert harness.states() == {DEFAULT: "Interrupted"}


async def test_target_gone_is_ignored_in_dry_run(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request(dryRun=True)
    await harness.report(completionTime=harness.time(), targetGone=True)
    assert harness.eviction_result() == ("True", "DryRun")
    await harness.request(dryRun=False)
    assert harness.states("pod-2-web") == {DEFAULT: "Active"}
    assert "Evicted" not in harness.reasons()


async def test_real_request_supersedes_dry_run_in_same_step(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request(name="dry", dryRun=True)
    await harness.request(name="real", requester="acme.io/second")
    assert harness.eviction_result("pod-1-web") == ("True", "DryRun")
    assert harness.eviction_result("pod-2-web") == ("False", "AwaitingEviction")
    assert harness.states("pod-2-web") == {DEFAULT: "Active"}
    assert harness.request_result("dry") == ("True", "DryRun")


async def test_dry_run_during_real_eviction_ends_immediately(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request(name="real")
    await harness.request(name="dry", requester="acme.io/second", dryRun=True)
    status = harness.status("dry", "acme.io/second")
    assert status is not None
    assert harness.request_result("dry", "acme.io/second") == ("True", "DryRun")
    assert status.conditions[0].message == "a real Eviction is running"
    assert harness.names() == ["pod-1-web"]


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
async def test_every_request_is_dry_run_outside_act_mode(
    harness: ControllerHarness, mode: Mode
) -> None:
    await harness.begin()
    harness.rules = msgspec.structs.replace(harness.rules, mode=mode)
    await harness.request(requester="evictd.io/node-pressure", type="Hard")
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.dry_run
    await harness.advance(31)
    assert harness.event("DryRunFinished")["data"]["mode"] == mode
    assert harness.eviction_result() == ("True", "DryRun")


async def test_spec_change_starts_new_dry_run(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request(dryRun=True)
    await harness.report(completionTime=harness.time())
    await harness.request(dryRun=True, gracePeriodSeconds=60)
    assert harness.states("pod-2-web") == {DEFAULT: "Active"}
    assert harness.request_result() == ("False", "AwaitingEviction")


async def test_finished_dry_run_does_not_block_real_eviction(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request(dryRun=True)
    await harness.report(completionTime=harness.time())
    await harness.request(dryRun=False)
    assert harness.states("pod-2-web") == {DEFAULT: "Active"}
    eviction = harness.eviction("pod-2-web")
    assert eviction is not None
    assert not eviction.status.dry_run
