"""Steering on a host whose disk, engine or evictor is slow."""

import asyncio
import errno
import json
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest

from evictd.core.compiled_config import LastResort, Rules
from evictd.core.workloads.host_processes import process_pod
from evictd.core.workloads.pods import pod_reference
from evictd.runtimes.oom_scores import RaisedScore
from evictd.system.clock import LoopClock, SystemClock
from evictd.system.concurrency import inline
from evictd.system.storage.state_file import StateFile
from evictd.workers.responder import steering
from evictd.workers.responder.hold_file import Holds
from evictd_schemas import Cause, Observation, Pod, TrackedProcess
from evictd_schemas.values.decision import Mode

POD = Pod(namespace="shop", name="web", uid="1")
RAISED = RaisedScore(target=pod_reference(POD), score=989, original=0)
THREAD_DELAY_SECONDS = 1


@pytest.fixture
def forbid_blocking_calls():
    """Allow them, because virtual time does not wait for threads."""


def observation(**fields):
    return Observation(node="edge", time=datetime.now(UTC), signals={}, **fields)


def build_idle_steering(file, hold_file, run_blocking=inline, publisher=None, mode=Mode.ACT):
    rules = Rules(node="edge", mode=mode, last_resort=LastResort.STEER)
    context = SimpleNamespace(
        node="edge", clock=LoopClock(), run_blocking=run_blocking, rules=lambda _: rules
    )
    return steering.Steering(context, publisher or Mock(), hold_file, file)


def build_steering(file, hold_file, run_blocking=inline, *, process=None, publisher=None):
    """Return a service that has been told to steer toward `process`, or else toward `POD`."""
    service = build_idle_steering(file, hold_file, run_blocking, publisher)
    service.observe(observation(pods=(POD,), tracked_processes=process and (process,)))
    target = pod_reference(process_pod(process) if process else POD)
    service.follow(SimpleNamespace(steered=(Cause(pod=target, before=1, usage=2, seconds=3),)))
    return service


@pytest.fixture
def raised(monkeypatch):
    """The scores that are raised now."""
    scores = set()

    def raise_scores(*_):
        is_new = RAISED not in scores
        scores.add(RAISED)
        return int(is_new)

    monkeypatch.setattr(steering, "plan_scores", lambda *_: [] if scores else [RAISED])
    monkeypatch.setattr(steering, "raise_scores", raise_scores)
    monkeypatch.setattr(steering, "restore_scores", lambda *_: scores.clear())
    return scores


@pytest.mark.looptime
@pytest.mark.parametrize("fault", ["hangs", "fails"])
async def test_score_stays_raised_until_a_hold_is_read(tmp_path, raised, fault):
    path, is_healthy = tmp_path / "hold", asyncio.Event()

    async def read(function):
        if fault == "fails" and not is_healthy.is_set():
            raise OSError(errno.ENOMEM, "Cannot allocate memory")
        await is_healthy.wait()
        return await inline(function)

    hold_file = Holds(path, read, SystemClock())
    service = build_steering(tmp_path / steering.FILE_NAME, hold_file)
    is_healthy.set()
    tasks = [asyncio.create_task(item) for item in (hold_file.watch(lambda: None), service.run())]
    await asyncio.sleep(1)
    is_healthy.clear()
    for _ in range(60):
        assert raised
        await asyncio.sleep(1)

    path.touch()
    is_healthy.set()
    await asyncio.sleep(2 * steering.RECHECK_SECONDS)
    assert not raised
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)


@pytest.mark.looptime
@pytest.mark.usefixtures("raised")
async def test_event_names_the_service_that_systemd_would_stop(tmp_path):
    process, publisher = TrackedProcess(name="node", pid=70, uid="2", unit="pm2.service"), Mock()
    hold_file = Holds(None, inline, LoopClock())
    service = build_steering(tmp_path / "scores", hold_file, process=process, publisher=publisher)
    task = asyncio.create_task(service.run())
    await asyncio.sleep(1)
    task.cancel()
    await asyncio.wait([task])
    data = publisher.emit.call_args_list[0].args[1].data
    assert data["unit"] == "pm2.service"
    assert data["message"].endswith("stop pm2.service, unless it has OOMPolicy=continue")


@pytest.mark.looptime
async def test_slow_write_finishes_after_the_raise(tmp_path, monkeypatch):
    file, was_planned, was_recorded = tmp_path / steering.FILE_NAME, [], []

    async def run_blocking(function):
        is_write = bool(was_planned) and getattr(function, "__module__", "") == StateFile.__module__
        await asyncio.sleep(THREAD_DELAY_SECONDS if is_write else 0)
        return await inline(function)

    monkeypatch.setattr(steering, "plan_scores", lambda *_: was_planned.append(True) or [RAISED])
    monkeypatch.setattr(steering, "raise_scores", lambda *_: was_recorded.append(file.exists()))
    monkeypatch.setattr(steering, "restore_scores", lambda *_: 0)
    service = build_steering(file, Holds(None, inline, LoopClock()), run_blocking)

    task = asyncio.create_task(service.run())
    await asyncio.sleep(2 * THREAD_DELAY_SECONDS)
    assert was_recorded == [False]
    assert [item["score"] for item in json.loads(file.read_text())["raised"]] == [RAISED.score]

    task.cancel()
    await asyncio.wait([task])
    assert json.loads(file.read_text())["raised"] == []


@pytest.mark.looptime
@pytest.mark.parametrize("process", [None, TrackedProcess(name="node", pid=70, uid="2")])
async def test_score_stays_raised_until_a_complete_list_lacks_the_cause(
    tmp_path, monkeypatch, raised, process
):
    publisher, hold_file = Mock(), Holds(None, inline, LoopClock())
    planned = RaisedScore(
        target=pod_reference(process_pod(process) if process else POD), score=989, original=0
    )
    monkeypatch.setattr(steering, "plan_scores", lambda *_: [] if raised else [planned])
    service = build_steering(tmp_path / "scores", hold_file, process=process, publisher=publisher)
    task = asyncio.create_task(service.run())
    await asyncio.sleep(1)
    service.observe(observation(pods=(), pods_complete=False))
    await asyncio.sleep(60)
    assert raised

    service.observe(observation(pods=(), tracked_processes=()))
    await asyncio.sleep(2 * steering.RECHECK_SECONDS)
    assert not raised
    task.cancel()
    await asyncio.wait([task])


@pytest.mark.looptime
@pytest.mark.parametrize("end", ["decision", "silence", "mode"])
async def test_score_from_before_a_crash_stays_until_it_is_known_to_be_unwanted(
    tmp_path, monkeypatch, raised, end
):
    file, hold_file = tmp_path / "scores", Holds(None, inline, LoopClock())
    monkeypatch.setattr(steering, "read_boot_id", lambda _: "boot")
    file.write_bytes(msgspec.json.encode({"bootId": "boot", "raised": [RAISED]}))
    raised.add(RAISED)
    service = build_idle_steering(file, hold_file, mode=Mode.OBSERVE if end == "mode" else Mode.ACT)
    task = asyncio.create_task(service.run())
    await asyncio.sleep(60)
    assert bool(raised) == (end != "mode")

    if end == "decision":
        service.follow(SimpleNamespace(steered=()))
    await asyncio.sleep(steering.DECISION_SECONDS_MAX if end == "silence" else 1)
    assert not raised
    task.cancel()
    await asyncio.wait([task])


@pytest.mark.looptime
async def test_child_forked_during_a_raise_is_covered_at_once(tmp_path, monkeypatch):
    unraised, publisher = [30, 1], Mock()
    monkeypatch.setattr(steering, "plan_scores", lambda *_: [])
    monkeypatch.setattr(steering, "raise_scores", lambda *_: unraised.pop(0) if unraised else 0)
    hold_file = Holds(None, inline, LoopClock())
    service = build_steering(tmp_path / "scores", hold_file, publisher=publisher)
    task = asyncio.create_task(service.run())
    await asyncio.sleep(1)
    task.cancel()
    await asyncio.wait([task])
    assert [call.args[1].data["processes"] for call in publisher.emit.call_args_list] == [31]
