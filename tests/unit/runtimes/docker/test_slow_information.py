"""An engine whose `GET /info` takes longer than a listing may, as Podman's does on a slow host."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from evictd.core.errors import PeerError
from evictd.runtimes.docker import client

pytestmark = pytest.mark.looptime


def build_engine(monkeypatch, *durations):
    """Return an engine that answers one request for each duration, and names itself after it."""
    remaining = list(durations)

    async def answer():
        await asyncio.sleep(seconds := remaining.pop(0))
        return {"Name": str(seconds)}

    docker = AsyncMock()
    docker.system.info = answer
    monkeypatch.setattr(client, "create_client", lambda *_: docker)
    return client.Engine("unix:///unused")


async def test_concurrent_callers_share_a_request_and_a_later_one_asks_again(monkeypatch):
    engine = build_engine(monkeypatch, 3, 1)
    answers = await asyncio.gather(*(engine.information() for _ in range(4)))
    assert {answer.name for answer in answers} == {"3"}
    assert (await engine.information()).name == "1"


@pytest.mark.parametrize(
    ("duration", "pause", "name"), [(8, 0, "8"), (20, 60, "20"), (99, 60, "1")]
)
async def test_next_caller_gets_a_late_answer_but_no_old_error(monkeypatch, duration, pause, name):
    engine = build_engine(monkeypatch, duration, 1)
    with pytest.raises(PeerError, match="within 5 s"):
        await engine.information()
    await asyncio.sleep(pause)
    assert (await engine.information()).name == name


async def test_close_ends_the_request(monkeypatch):
    engine, tasks = build_engine(monkeypatch, 20), asyncio.all_tasks()
    with pytest.raises(PeerError):
        await engine.information()
    await engine.close()
    assert asyncio.all_tasks() == tasks
