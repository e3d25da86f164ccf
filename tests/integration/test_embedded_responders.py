"""Embedded responders recover from stale registrations, broker loss and their own errors."""

from collections.abc import Callable
from typing import Any

import anyio
import pytest

from evictd.bus.address import parse_address
from evictd.client import Cache, connect
from evictd.responder import Responder, serve
from evictd.responder.api import skip_restore
from evictd.responder.broker_connection import serve_registered
from evictd.system.concurrency import in_thread
from evictd.workers.responder.hooks import in_process_supervisor
from evictd.workers.responder.hooks.in_process_supervisor import run_embedded
from evictd_schemas import Registration, topics
from lab.mosquitto import Mosquitto

NODE = "edge-7"
DRAIN = Responder(name="acme.io/drain", respond=skip_restore)
LEVELS = topics.levels(DRAIN.name)
UNREADY = "configured responders are not connected to the broker: acme.io/drain"


async def wait_for_holder(cache: Cache, **fields: object) -> Registration:
    with anyio.fail_after(30):
        while True:
            holder = cache.get(topics.REGISTRATION, NODE, **LEVELS)
            expected = {"status": "ready", **fields}.items()
            if holder and all(getattr(holder, name) == value for name, value in expected):
                return holder
            await anyio.sleep(0.05)


async def wait_for_reason(explain_unready: Callable[[], str], reason: str) -> None:
    with anyio.fail_after(30):
        while explain_unready() != reason:  # noqa: ASYNC110 - readiness has no event
            await anyio.sleep(0.05)


async def test_readiness_follows_the_connection(broker: Mosquitto) -> None:
    async with run_embedded([DRAIN], parse_address(broker.url), NODE) as explain_unready:
        await wait_for_reason(explain_unready, "")
        await in_thread(broker.kill)
        await wait_for_reason(explain_unready, UNREADY)
        await in_thread(broker.start)
        await wait_for_reason(explain_unready, "")


@pytest.mark.parametrize(("status", "reason"), [("ready", ""), ("lost", UNREADY)])
async def test_standby_is_ready_while_the_other_process_is_online(
    broker: Mosquitto, status: str, reason: str
) -> None:
    other = Registration(status=status, epoch=10**12)
    async with connect(broker.url) as writer:
        writer.publish(topics.REGISTRATION, other, NODE, **LEVELS)
    async with run_embedded([DRAIN], parse_address(broker.url), NODE) as explain_unready:
        await wait_for_reason(explain_unready, reason)


@pytest.mark.parametrize("status", ["ready", "lost"])
async def test_stale_registration_expires(
    broker: Mosquitto, monkeypatch: pytest.MonkeyPatch, status: str
) -> None:
    monkeypatch.setattr(in_process_supervisor, "EXPIRY_SECONDS", 0.2)
    stale = Registration(status=status, epoch=10**12)
    async with connect(broker.url) as writer:
        writer.publish(topics.REGISTRATION, stale, NODE, **LEVELS)
    async with (
        connect(broker.url) as cache,
        run_embedded([DRAIN], parse_address(broker.url), NODE),
    ):
        assert (await wait_for_holder(cache, embedded=True)).epoch < stale.epoch


async def test_standalone_process_keeps_its_name_when_the_broker_loses_its_data(
    broker: Mosquitto,
) -> None:
    async with (
        run_embedded([DRAIN], parse_address(broker.url), NODE),
        anyio.create_task_group() as tasks,
    ):
        tasks.start_soon(serve, DRAIN, broker.url, NODE)
        async with connect(broker.url) as cache:
            before = await wait_for_holder(cache, embedded=False)
        await in_thread(broker.kill)
        await in_thread(broker.start)
        async with connect(broker.url) as cache:
            assert (await wait_for_holder(cache, embedded=False)).epoch == before.epoch
        tasks.cancel_scope.cancel()


async def test_older_worker_resumes_when_the_newer_one_exits(broker: Mosquitto) -> None:
    async with (
        connect(broker.url) as cache,
        run_embedded([DRAIN], parse_address(broker.url), NODE),
    ):
        await wait_for_holder(cache, epoch=1)
        async with run_embedded([DRAIN], parse_address(broker.url), NODE):
            await wait_for_holder(cache, epoch=2)
        assert (await wait_for_holder(cache, epoch=3)).embedded


async def test_crashed_responder_is_restarted(
    broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors = [RuntimeError("unexpected")]

    async def crash_once(*arguments: Any) -> None:
        if errors:
            raise errors.pop()
        await serve_registered(*arguments)

    monkeypatch.setattr(in_process_supervisor, "serve_registered", crash_once)
    async with (
        connect(broker.url) as cache,
        run_embedded([DRAIN], parse_address(broker.url), NODE),
    ):
        await wait_for_holder(cache, embedded=True)
    assert not errors


async def test_worker_starts_without_a_broker_and_keeps_its_own_errors(broker: Mosquitto) -> None:
    await in_thread(broker.kill)
    with pytest.raises(LookupError):
        async with run_embedded([DRAIN], parse_address(broker.url), NODE):
            raise LookupError
