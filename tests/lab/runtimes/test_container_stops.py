"""Stops of real containers by direct signals, and after the kernel has acted."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from unittest.mock import patch

import anyio
import pytest
from msgspec import structs
from tests.lab.docker_bench import (
    SLOW_ENGINE_SECONDS,
    DockerBench,
    allow_slow_engine,
    is_sigterm_trapped,
)
from tests.lab.hung_engine import engine_process, suspended
from tests.lab.projects import first_exit_code
from tests.unit.runtimes.runtime_contract import listed, running
from tests.waiting import until

from evictd.core.effects import StopOutcome, StopResult
from evictd.runtimes.docker import client, direct_stop
from evictd.runtimes.docker.direct_stop import STOPPED_DIRECTLY
from evictd.system.concurrency import in_thread
from evictd.system.scheduling import URGENCY, Urgency
from evictd.workers.responder.runtime_executor import RuntimeExecutor

HOG = "python3 -c 'b\"x\" * (200 << 20)'"
IDLE = "while :; do sleep 0.1; done"
COUNT_DOWN = "until [ $((left -= 1)) = 0 ]; do sleep 0.1; done"


@pytest.fixture
async def bench(docker_engine: Any, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[DockerBench]:
    allow_slow_engine(monkeypatch)
    bench = DockerBench(docker_engine)
    yield bench
    URGENCY.set(Urgency.NONE)
    await bench.runtime.close()
    await bench.clear()


@pytest.fixture
def no_takeover(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a hard eviction from treating the engine as hung when the host is merely busy."""
    monkeypatch.setattr(direct_stop, "ENGINE_RESPONSE_SECONDS", SLOW_ENGINE_SECONDS)
    monkeypatch.setattr(direct_stop, "ENGINE_STOP_SECONDS", SLOW_ENGINE_SECONDS)


@asynccontextmanager
async def hung(engine: Any) -> AsyncIterator[None]:
    """Suspend the engine. Its threads keep responding until one of them has handled SIGSTOP."""
    process = await in_thread(lambda: engine_process(engine))

    async def is_stopped() -> bool:
        return "State:\tT" in await anyio.Path(f"/proc/{process}/status").read_text()

    with suspended(process):
        await until(is_stopped)
        yield


@pytest.mark.parametrize(("stop_signal", "grace", "code"), [("SIGUSR1", 30, 7), ("TERM", 0, 137)])
async def test_hard_eviction_bypasses_a_hung_engine(
    bench: DockerBench, stop_signal: str, grace: int, code: int
) -> None:
    script = f"trap 'exit 7' USR1; trap '' TERM; {IDLE}"
    container = await bench.run(
        "web", "--restart=always", f"--stop-signal={stop_signal}", script=script
    )
    web = await listed(bench.runtime, "web")
    assert web is not None
    await until(lambda: is_sigterm_trapped(web.paths.main_process_id or 0))
    executor = RuntimeExecutor([bench.runtime])
    URGENCY.set(Urgency.HARD)
    async with hung(bench.engine):
        assert await executor.look_up(web.reference, None) == web.pod
        assert await executor.stop(web.reference, grace) == structs.replace(
            STOPPED_DIRECTLY, killed=code == 137
        )

    async def stays_stopped() -> bool:
        state = await bench.docker("inspect", "-f{{.State.Status}}", container)
        return state.strip() == "exited"

    await until(stays_stopped)
    assert await in_thread(lambda: first_exit_code(bench.engine, container)) == code


@pytest.mark.parametrize(
    ("policy", "is_paused", "urgency", "engine_grace"),
    [
        ("no", False, Urgency.HARD_THRESHOLD, 0),
        ("no", False, Urgency.SOFT, 30),
        ("no", True, Urgency.HARD_THRESHOLD, 30),
        ("always", False, Urgency.HARD_THRESHOLD, 30),
    ],
)
@pytest.mark.usefixtures("no_takeover")
async def test_hard_eviction_signals_once_and_ahead_of_the_engine_where_that_is_safe(
    bench: DockerBench, policy: str, is_paused: bool, urgency: Urgency, engine_grace: int
) -> None:
    script = f"left=-1; trap 'echo signalled; left=5' TERM; {COUNT_DOWN}; exit 7"
    container = await bench.run("web", f"--restart={policy}", script=script)
    web = await listed(bench.runtime, "web")
    assert web is not None
    await until(lambda: is_sigterm_trapped(web.paths.main_process_id or 0))
    if is_paused:
        await bench.docker("pause", container)
    URGENCY.set(urgency)
    with patch.object(client.Engine, "stop", autospec=True, side_effect=client.Engine.stop) as stop:
        outcome = await bench.runtime.stop(web.reference, 30)
    assert outcome == StopOutcome(result=StopResult.GONE, why="exit code 7")
    assert [call.args[2] for call in stop.call_args_list] == [engine_grace]
    assert (await bench.docker("logs", container)).split() == ["signalled"]


@pytest.mark.usefixtures("no_takeover")
async def test_container_that_ignores_a_direct_signal_is_killed_after_the_grace_period(
    bench: DockerBench,
) -> None:
    script = "trap 'echo signalled' TERM; while :; do sleep 60 & wait; done"
    container = await bench.run("web", script=script)
    web = await listed(bench.runtime, "web")
    assert web is not None
    await until(lambda: is_sigterm_trapped(web.paths.main_process_id or 0))
    URGENCY.set(Urgency.HARD_THRESHOLD)
    assert (await bench.runtime.stop(web.reference, 1)).why == "exit code 137"
    assert (await bench.docker("logs", container)).split() == ["signalled"]


async def test_soft_and_protected_stops_wait_for_the_engine(
    bench: DockerBench, monkeypatch: pytest.MonkeyPatch
) -> None:
    web, db = await running(bench, "web"), await running(bench, "db", protected=True)
    async with hung(bench.engine):
        with monkeypatch.context() as patched:
            patched.setattr(client, "INSPECT_SECONDS", 0.5)
            for workload, urgency in ((web, Urgency.SOFT), (db, Urgency.HARD_THRESHOLD)):
                URGENCY.set(urgency)
                assert (await bench.runtime.stop(workload.reference, 0)).result is StopResult.FAILED
    assert await listed(bench.runtime, "web") == web
    assert await listed(bench.runtime, "db") == db


@pytest.mark.parametrize(
    ("option", "on_sigterm"),
    [("--restart=no", f"exec {HOG}"), ("--rm", f"exec {HOG}"), ("--rm", "exit 137")],
)
async def test_oom_kill_is_recognized(bench: DockerBench, option: str, on_sigterm: str) -> None:
    script = f"end() {{ {on_sigterm}; }}; trap end TERM; {IDLE}"
    await bench.run(
        "web", option, "--memory=32m", script=script, labels={"evictd.protect": "false"}
    )
    web = await listed(bench.runtime, "web")
    assert web is not None
    assert (web.pod.restore == "never") == (option == "--rm")
    await until(lambda: is_sigterm_trapped(web.paths.main_process_id or 0))
    assert not await bench.runtime.was_oom_killed(web.reference)
    assert (await bench.runtime.stop(web.reference, 30)).ended
    assert await bench.runtime.was_oom_killed(web.reference) == (HOG in on_sigterm)
