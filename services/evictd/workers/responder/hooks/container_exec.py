"""Give responders access to the target container: look it up, or run a command inside it."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import anyio
import structlog

from evictd.core.errors import HostError, PeerError
from evictd.core.workloads.names import qualified_name
from evictd.responder.api import Work
from evictd.runtimes.docker.exec import ExecEngine
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.workers.responder.hooks.command_hook import (
    NO_CONTAINER,
    Command,
    CommandSlots,
    Container,
    Output,
    build_environment,
)
from evictd_schemas import PodReference, ResponderStatus

LOOKUP_SECONDS = 5.0
"""How long a host command waits for the container's ID before it runs without one."""

log = structlog.get_logger(__name__)


class ContainerCommand(Command):
    """Runs a command inside the target container. Fails if `engine_address` is None."""

    def __init__(
        self,
        command: Sequence[str],
        engine_address: str | None,
        *,
        timeout_seconds: float,
        slots: CommandSlots | None = None,
    ) -> None:
        super().__init__(command, timeout_seconds=timeout_seconds, slots=slots)
        self._engine_address = engine_address

    async def is_running(self, work: Work, status: ResponderStatus) -> bool:  # noqa: ARG002 - overrides
        """Ask the engine, which also knows the commands from before a restart of evictd."""
        if self._engine_address is None:
            return False
        async with _connect(self._engine_address) as engine:
            target = await engine.find_instance(work.pod)
            return target is not None and await engine.is_executing(target, self._command)

    async def _execute(self, work: Work, output: Output) -> int:
        if self._engine_address is None:
            raise HostError(
                "exec needs a container engine; set DOCKER_HOST or sources.runtimes.docker.socket"
            )
        with anyio.fail_after(self._timeout_seconds):
            async with _connect(self._engine_address) as engine:
                target = await engine.find_instance(work.pod)
                if target is None:
                    raise HostError(
                        f"{qualified_name(work.pod)} has no running container "
                        f"with UID {work.pod.uid}"
                    )
                variables = build_environment(work, {}, _identify(target))
                return await engine.execute(target, self._command, variables, output.write)


async def find_container(engine_address: str | None, pod: PodReference) -> Container:
    """Look up the pod's container, or return `NO_CONTAINER`.

    Failure is only logged: many host commands need neither the container nor the engine.
    """
    if engine_address is None:
        return NO_CONTAINER
    try:
        with anyio.fail_after(LOOKUP_SECONDS):
            async with _connect(engine_address) as engine:
                target = await engine.find_instance(pod)
    except (PeerError, TimeoutError) as error:
        problem = str(error) or "timed out"
        log.warning("failed to look up container", pod=qualified_name(pod), problem=problem)
        return NO_CONTAINER
    return NO_CONTAINER if target is None else _identify(target)


def _identify(container: ContainerDetails) -> Container:
    return Container(id=container.id, name=container.name.removeprefix("/"))


@asynccontextmanager
async def _connect(address: str) -> AsyncIterator[ExecEngine]:
    engine = ExecEngine(address)
    try:
        yield engine
    finally:
        with anyio.CancelScope(shield=True):
            await engine.close()
