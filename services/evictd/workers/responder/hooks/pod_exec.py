"""A responder that runs a command inside the target Kubernetes pod."""

import asyncio
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial

import anyio
import structlog

from evictd.core.errors import HostError
from evictd.core.time import add_seconds
from evictd.core.workloads.names import qualified_name
from evictd.responder.api import Work
from evictd.runtimes.kubernetes.client import connect
from evictd.runtimes.kubernetes.exec import StartError, execute, select_container
from evictd.system.concurrency import in_thread
from evictd.workers.responder.hooks.command_hook import (
    Command,
    CommandSlots,
    Container,
    Output,
    build_environment,
)
from evictd_schemas import ResponderStatus
from evictd_schemas.sources import KubernetesSource

log = structlog.get_logger(__name__)


class PodCommand(Command):
    """Runs a command inside a container of the target Kubernetes pod.

    `pods/exec` cannot set environment variables, so the container's `env` program does, if any.
    Only the connection shows when a command ends. After a cancellation or the timeout, it is kept
    for `linger_seconds`.
    """

    def __init__(
        self,
        command: Sequence[str],
        settings: KubernetesSource,
        *,
        container: str | None,
        timeout_seconds: float,
        slots: CommandSlots | None = None,
        linger_seconds: float = 0.0,
    ) -> None:
        super().__init__(command, timeout_seconds=timeout_seconds, slots=slots)
        self._settings = settings
        self._container = container
        self._linger_seconds = linger_seconds
        self._connections: dict[asyncio.Task[int], str] = {}
        """The pod's UID for each command that is being followed."""

    async def is_running(self, work: Work, status: ResponderStatus) -> bool:
        """Whether the command still runs. After a restart, that is assumed until its timeout."""
        if work.pod.uid in self._connections.values():
            return True
        if not work.resumed or status.completion_time or status.heartbeat_time is None:
            return False
        return datetime.now(UTC) < add_seconds(status.heartbeat_time, self._timeout_seconds)

    async def _execute(self, work: Work, output: Output) -> int:
        if not self._linger_seconds:
            return await self._follow(work, output)
        task = asyncio.create_task(self._follow(work, output))
        self._connections[task] = work.pod.uid
        task.add_done_callback(self._connections.pop)
        with anyio.fail_after(self._timeout_seconds):
            return await asyncio.shield(task)

    async def _follow(self, work: Work, output: Output) -> int:
        client = await in_thread(partial(connect, self._settings))
        try:
            with anyio.fail_after(self._timeout_seconds + self._linger_seconds):
                name = (await select_container(client, work.pod, self._container)).name

                # Find out whether the container has `env`.
                try:
                    code = await execute(client, work.pod, name, ("env", "-i"), lambda _: None)
                except StartError:
                    code = None

                # Check the UID again just before starting.
                target = await select_container(client, work.pod, name)
                identity = Container(id=target.container_id.rpartition("://")[2], name=name)
                command = self._add_variables(work, identity, has_env=code == 0)
                return await execute(client, work.pod, name, command, output.write)
        finally:
            with anyio.CancelScope(shield=True):
                await client.close()

    def _add_variables(self, work: Work, container: Container, *, has_env: bool) -> Sequence[str]:
        if has_env and "=" not in self._command[0]:  # `env` would take it for another variable
            variables = build_environment(work, {}, container)
            return ("env", *map("=".join, variables.items()), *self._command)
        if work.dry_run:
            raise HostError(f"cannot set EVICTION_DRY_RUN with `env` in container {container.name}")
        log.info("running without EVICTION_* variables", pod=qualified_name(work.pod))
        return self._command
