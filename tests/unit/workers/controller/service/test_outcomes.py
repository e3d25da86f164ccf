"""The `Evicted` event names lost work, and a responder that is away briefly is awaited."""

import pytest
from tests.unit.workers.controller.service.harness import DEFAULT, ControllerHarness

pytestmark = pytest.mark.looptime

SAVE = "acme.io/save"


@pytest.fixture
async def node():
    harness = ControllerHarness()
    yield harness
    await harness.kill()


async def begin(node, **registration):
    await node.begin()
    await node.advance(60)
    await node.register(SAVE, status="ready", **registration)


async def finish(node, **report):
    await node.report(completionTime=node.time(), targetGone=True, **report)
    return node.event("Evicted")["data"]


async def test_crashed_responder_and_kill_are_named(node):
    await begin(node)
    await node.request(reason={"message": "new disk"})
    await node.report(SAVE, message="part 5 of 40")
    await node.register(SAVE, status="lost")
    await node.advance(11)
    data = await finish(node, killed=True)
    assert (data["interruptedResponders"], data["forceKilled"]) == ([SAVE], True)
    assert data["warnings"] == [f"responder {SAVE} was interrupted", "it had to be killed"]
    assert 'it disconnected, and its last report was "part 5 of 40"' in data["message"]
    assert "new disk" in data["message"]


@pytest.mark.parametrize("status", ["lost", "disconnected"])
@pytest.mark.parametrize("returns", [True, False])
async def test_responder_that_just_left_gets_ten_seconds(node, status, returns):
    await begin(node)
    await node.register(SAVE, status=status)
    await node.advance(1)
    await node.request()
    await node.advance(7)
    assert node.states()[SAVE] == "Active"
    if returns:
        await node.register(SAVE, status="ready")
    await node.advance(3)
    if returns:
        await node.report(SAVE, completionTime=node.time())
    assert (await finish(node))["warnings"] == (
        [] if returns else [f"responder {SAVE} was skipped"]
    )
    if not returns:
        assert f"{SAVE} was skipped" in node.event("ResponderInterrupted")["data"]["message"]


@pytest.mark.parametrize(("status", "skipped"), [("lost", [SAVE]), ("disconnected", [])])
async def test_responder_that_left_long_ago_causes_no_delay(node, status, skipped):
    await begin(node)
    await node.register(SAVE, status=status)
    await node.advance(11)
    await node.request()
    assert node.states()[DEFAULT] == "Active"
    assert (await finish(node))["skippedResponders"] == skipped


async def test_exit_during_a_responder_is_named(node):
    await begin(node)
    await node.request()
    await node.report(SAVE, message="saving")
    await node.observe(empty=True)
    await node.advance(6)
    assert "was interrupted: the workload exited first" in node.event("Evicted")["data"]["message"]


@pytest.mark.parametrize("exits", [True, False])
async def test_canceled_eviction_is_kept_for_an_undo_while_its_target_runs(node, exits):
    await begin(node, restoreDeadlineSeconds=600)
    await node.request()
    await node.withdraw()
    await node.advance(500)
    assert node.eviction() is not None
    await (node.observe(empty=True) if exits else node.advance(101))
    assert node.eviction() is None


@pytest.mark.parametrize("field", ["Restart", "restarts", "resart"])
async def test_misspelled_restart_stops_nothing(node, field):
    await begin(node)
    await node.request(**{field: True})
    assert node.eviction() is None
    assert "use spec.restart" in node.event("MessageRejected")["data"]["message"]


async def test_workload_that_exited_by_itself_is_not_said_to_stay_stopped(node):
    await begin(node)
    await node.request()
    await node.report(SAVE, completionTime=node.time(), failed=True)
    await node.observe(empty=True)
    await node.advance(6)
    assert node.event("Evicted")["data"]["restore"] == "external"
