"""A responder that runs a command inside the target Kubernetes pod."""

from collections.abc import Sequence
from functools import partial

import anyio
import structlog

from evictd.core.errors import HostError
from evictd.core.formatting import qualified_name
from evictd.infra.concurrency import in_thread
from evictd.responder.api import Work
from evictd.responder.command_hook import (
    Command,
    CommandSlots,
    Container,
    Output,
    build_environment,
)
from evictd.runtimes.kubernetes.client import connect
from evictd.runtimes.kubernetes.exec import StartError, execute, select_container
from evictd_schemas.sources import KubernetesSource

log = structlog.get_logger(__name__)


class PodCommand(Command):
    """Runs a command inside a container of the target Kubernetes pod.

    `pods/exec` cannot set environment variables, so the container's `env` program does, if any.
    """

    def __init__(
        self,
        command: Sequence[str],
        settings: KubernetesSource,
        *,
        container: str | None,
        timeout_seconds: float,
        slots: CommandSlots | None = None,
    ) -> None:
        super().__init__(command, timeout_seconds=timeout_seconds, slots=slots)
        self._settings = settings
        self._container = container

    async def _execute(self, work: Work, output: Output) -> int:
        client = await in_thread(partial(connect, self._settings))
        try:
            with anyio.fail_after(self._timeout_seconds):
                name = (await select_container(client, work.pod, self._container)).name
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
