"""An `undo` on the host waits for the original command, and needs the same instance."""

import asyncio
import os
from datetime import UTC, datetime
from uuid import uuid4

import anyio
import pytest
from msgspec import structs
from tests.unit.responder.factories import make_work

from evictd.bus.address import parse_address
from evictd.client import connect
from evictd.workers.responder.hooks.command_hook import build_environment
from evictd.workers.responder.hooks.from_config import build_responders
from evictd_schemas import EvictionSpec, Observation, Pod, PodTarget, Target, topics
from evictd_schemas.configuration import ConfiguredResponder


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_undo_after_a_crash(broker, tmp_path, is_replaced):
    log, uid = anyio.Path(tmp_path / "commands"), str(uuid4())
    entry = ConfiguredResponder(
        name="acme.io/pause", command=("true",), undo=("sh", "-c", f"echo undo >>'{log}'")
    )
    (responder,) = build_responders([entry], None, broker=parse_address(broker.url))
    work = make_work("web")
    spec = EvictionSpec(target=Target(pod=PodTarget(name="web", uid=uid)))
    work.resumed, work.eviction = True, structs.replace(work.eviction, spec=spec)

    def observe(cache, instance):
        pods = (Pod(namespace="shop", name="web", uid=instance),)
        observation = Observation(node=work.node, time=datetime.now(UTC), signals={}, pods=pods)
        cache.publish(topics.OBSERVATION, observation, work.node)

    orphan = await anyio.open_process(
        ("sh", "-c", f"sleep 3; echo end >>'{log}'"),
        env=build_environment(work, os.environ),
        start_new_session=True,
    )
    async with orphan, connect(broker.url) as cache:
        undo, current = (
            asyncio.create_task(responder.restore(work)),
            str(uuid4()) if is_replaced else uid,
        )
        while not undo.done():
            observe(cache, current)
            await asyncio.wait([undo], timeout=0.2)
        await undo
    assert (await log.read_text()).split() == (["end"] if is_replaced else ["end", "undo"])
