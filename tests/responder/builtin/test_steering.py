"""Raised OOM scores are recorded even if the host is too slow to do so before the raise."""

import asyncio
import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from evictd.core.compiled_config import LastResort, Mode, Rules
from evictd.core.pods import pod_reference
from evictd.infra.clock import LoopClock
from evictd.infra.concurrency import inline
from evictd.infra.state_file import StateFile
from evictd.responder.builtin import steering
from evictd.responder.builtin.hold_file import HoldFile
from evictd.runtimes.oom_scores import RaisedScore
from evictd_schemas import Cause, Pod

POD = Pod(namespace="shop", name="web", uid="1")
RAISED = RaisedScore(target=pod_reference(POD), score=989, original=0)
THREAD_DELAY_SECONDS = 1


@pytest.fixture
def forbid_blocking_calls():
    """Allow them, because virtual time does not wait for threads."""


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
    clock, rules = LoopClock(), Rules(node="edge", mode=Mode.ACT, last_resort=LastResort.STEER)
    context = SimpleNamespace(
        node="edge", clock=clock, run_blocking=run_blocking, rules=lambda _: rules
    )
    service = steering.Steering(context, Mock(), HoldFile(None, inline, clock), file)
    service.observation = SimpleNamespace(pods=(POD,), tracked_processes=None)
    cause = Cause(pod=pod_reference(POD), before=1, usage=2, seconds=3)
    service.follow(SimpleNamespace(steered=(cause,)))

    task = asyncio.create_task(service.run())
    await asyncio.sleep(2 * THREAD_DELAY_SECONDS)
    assert was_recorded == [False]
    assert [item["score"] for item in json.loads(file.read_text())["raised"]] == [RAISED.score]

    task.cancel()
    await asyncio.wait([task])
    assert json.loads(file.read_text())["raised"] == []
