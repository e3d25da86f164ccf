"""Notice that this process can no longer reach the engine, before an eviction needs it."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

from evictd.core.errors import HostError, PeerError
from evictd.runtimes import engine_mount
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.socket_client import SCHEME
from evictd.runtimes.engine_socket import find_successor, get_current_path
from evictd.system.concurrency import cancel_and_wait, in_thread, seconds_until_tick
from evictd_schemas.values.worker_status import FaultCode
from evictd_schemas.worker_status import WorkerFault

CHECK_SECONDS = 10.0


@asynccontextmanager
async def monitor_connection(address: str) -> AsyncIterator[Callable[[], WorkerFault | None]]:
    """Yield a function that says why the engine is out of reach, or returns None.

    It reports only faults in evictd's own route to the engine: a missing mount, a mounted socket
    that the engine has replaced, or a socket proxy that fails. The collector reports an engine that
    is slow, or that is down on the host, since restarting evictd would not help with those.
    """
    if reason := await in_thread(partial(engine_mount.explain_missing_socket, address)):
        # A mount stays as it is for as long as its container runs.
        message = f"cannot reach the engine: {reason}; {engine_mount.REMEDY}"
        yield lambda: WorkerFault(code=FaultCode.ENGINE_MOUNT, message=message)
        return
    engine, problem = Engine(address), ""

    async def check_periodically() -> None:
        nonlocal problem
        await asyncio.sleep(CHECK_SECONDS)  # A proxy may still be starting.
        while True:
            with suppress(HostError):  # No thread is available.
                problem = await _find_problem(engine)
            await asyncio.sleep(seconds_until_tick(CHECK_SECONDS))

    task = asyncio.create_task(check_periodically())
    try:
        yield lambda: WorkerFault(message=problem) if problem else None
    finally:
        await cancel_and_wait(task)
        await engine.close()


async def _find_problem(engine: Engine) -> str:
    try:
        if engine.is_local:
            await in_thread(partial(_follow_if_removed, engine.address.removeprefix(SCHEME)))
        else:
            await engine.containers(limit=1)
    except PeerError as error:
        if not isinstance(error.__cause__, TimeoutError):
            remedy = "" if engine.is_local else "; if it is running, recreate its socket proxy"
            return f"cannot reach the engine: {error}{remedy}"
    return ""


def _follow_if_removed(path: str) -> None:
    """Switch to the engine's new socket if the mounted one is gone, or raise `SocketLostError`."""
    with suppress(OSError):
        if Path(get_current_path(path)).stat().st_nlink == 0:
            find_successor(path)
