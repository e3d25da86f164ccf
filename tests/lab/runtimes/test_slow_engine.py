"""Hard evictions through a real engine whose API calls are delayed."""

import asyncio
import os
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import anyio
import pytest
from msgspec import structs
from tests.lab.docker_bench import DockerBench, is_sigterm_trapped
from tests.unit.runtimes.runtime_contract import listed
from tests.waiting import until

from evictd.core.effects import StartResult
from evictd.runtimes.docker import DockerRuntime, Engine, direct_stop
from evictd.runtimes.interface import Workload
from evictd.system.concurrency import in_thread
from evictd.system.scheduling import URGENCY, Urgency
from evictd.workers.responder.runtime_executor import RuntimeExecutor
from lab.timeouts import TIMEOUT_FACTOR

pytestmark = pytest.mark.timeout(180 * TIMEOUT_FACTOR, func_only=True)

DELAYS = (0, 0.3, 0.5, 1, 3, 5)
POLICIES = ("no", "on-failure", "always", "unless-stopped")
SCRIPT = "trap 'echo TERM; {}' TERM; while :; do sleep 600 & wait; done"


@dataclass
class SlowProxy:
    """Holds back each request. Like a slow engine, it handles those whose client has left."""

    engine: Path
    delay_seconds: float = 0.0
    stop_reply_seconds: float = 0.0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        replies, requests = await asyncio.open_unix_connection(self.engine)

        async def forward_replies() -> None:
            with suppress(OSError):
                while data := await replies.read(1 << 16):
                    if data.startswith(b"HTTP/1.1 204"):
                        await anyio.sleep(self.stop_reply_seconds)
                    writer.write(data)

        forwarding = asyncio.create_task(forward_replies())
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                await anyio.sleep(self.delay_seconds)
                requests.write(data)
        forwarding.cancel()
        requests.close()
        writer.close()


@dataclass
class Case:
    """One container, and a runtime that reaches the engine through its own proxy."""

    bench: DockerBench
    proxy: SlowProxy
    runtime: DockerRuntime
    workload: Workload

    async def evict(self, delay_seconds: float) -> None:
        self.proxy.delay_seconds = delay_seconds
        URGENCY.set(Urgency.HARD)
        executor, reference = RuntimeExecutor([self.runtime]), self.workload.reference
        assert await executor.look_up(reference, None) == self.workload.pod
        assert (await executor.stop(reference, 30)).ended

    async def settle(self) -> str:
        """Wait until no call is in flight and any restart has happened, and return the status."""
        await until(lambda: not self.runtime.is_unwanted_restart(self.other_instance), seconds=90)
        await anyio.sleep(self.proxy.delay_seconds + 1)
        status = await self.bench.docker("inspect", "-f{{.State.Status}}", self.container)
        return status.strip()

    @property
    def container(self) -> str:
        return self.workload.pod.runtime_id

    @property
    def other_instance(self) -> Any:
        return structs.replace(self.workload.pod, uid="another")


@pytest.fixture
async def bench(docker_engine: Any) -> AsyncIterator[DockerBench]:
    bench = DockerBench(docker_engine)
    yield bench
    await bench.runtime.close()
    await bench.clear()


@pytest.fixture
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory whose path is short enough for Unix sockets."""
    return tmp_path_factory.mktemp("slow")


@pytest.fixture
async def make_case(bench: DockerBench, directory: Path) -> Any:
    async def make(name: str, policy: str, on_sigterm: str = "exit 3") -> Case:
        await bench.run(name, f"--restart={policy}", script=SCRIPT.format(on_sigterm))
        proxy = SlowProxy(bench.engine.socket)
        listener = socket.socket(socket.AF_UNIX)
        await in_thread(lambda: listener.bind(str(directory / name)))
        stack.callback((await asyncio.start_unix_server(proxy.serve, sock=listener)).close)
        runtime = DockerRuntime(Engine(f"unix://{directory / name}"))
        stack.push_async_callback(runtime.close)
        workload = await listed(runtime, name)
        assert workload is not None
        await until(lambda: is_sigterm_trapped(workload.paths.main_process_id or 0))
        return Case(bench, proxy, runtime, workload)

    async with AsyncExitStack() as stack:
        yield make


async def test_hard_eviction_sticks_with_every_delay_and_restart_policy(make_case: Any) -> None:
    cases = {
        (delay, policy): await make_case(f"c{number}", policy)
        for number, (delay, policy) in enumerate(product(DELAYS, POLICIES))
    }

    async def run(case: Case, delay_seconds: float) -> str:
        await case.evict(delay_seconds)
        return await case.settle()

    statuses = await asyncio.gather(*(run(case, delay) for (delay, _), case in cases.items()))
    assert dict(zip(cases, statuses, strict=True)) == dict.fromkeys(cases, "exited")


async def test_responsive_engine_sends_the_only_sigterm(
    make_case: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(direct_stop, "ENGINE_RESPONSE_SECONDS", 30)  # even on a busy host
    case = await make_case("web", "always", "(sleep 1; kill -USR1 1) & trap exit USR1")
    await asyncio.create_task(case.evict(0))
    assert await case.settle() == "exited"
    assert (await case.bench.docker("logs", case.container)).split() == ["TERM"]


async def test_start_after_a_direct_stop_is_not_undone(make_case: Any) -> None:
    case = await make_case("web", "always")
    await asyncio.create_task(case.evict(0.5))
    outcome = await case.runtime.start(case.bench.project, "web", case.container)
    assert outcome.result is StartResult.STARTED
    assert await case.settle() == "running"
    restored = await listed(case.bench.runtime, "web")
    assert restored is not None
    assert not case.runtime.is_unwanted_restart(restored.pod)


async def test_slow_engine_suffices_without_permission_to_signal(
    make_case: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    case = await make_case("web", "always")
    monkeypatch.setattr(os, "pidfd_open", Mock(side_effect=PermissionError), raising=False)
    await asyncio.create_task(case.evict(2.2))
    assert await case.settle() == "exited"


@pytest.mark.parametrize("policy", ["always", "no"])
@pytest.mark.parametrize(("on_sigterm", "is_killed"), [(":", True), ("exit 0", False)])
async def test_kill_is_reported_although_the_engine_answers_late(
    make_case: Any, monkeypatch: pytest.MonkeyPatch, policy: str, on_sigterm: str, is_killed: bool
) -> None:
    monkeypatch.setattr(direct_stop, "ENGINE_RESPONSE_SECONDS", 30)
    case = await make_case("web", policy, on_sigterm)
    case.proxy.stop_reply_seconds = 10

    async def stop() -> Any:
        URGENCY.set(Urgency.HARD)
        return await case.runtime.stop(case.workload.reference, 3)

    outcome = await asyncio.create_task(stop())
    assert (outcome.ended, outcome.killed) == (True, is_killed)
    assert policy == "no" or outcome.why == "exited before the engine responded"
