"""Run the command that reverses a responder's work after its eviction was canceled.

Nothing is stored here. The responder's retained report marks the undo as outstanding, and the
controller keeps the canceled Eviction for `WAIT_SECONDS`, so the next process can take over.
"""

from dataclasses import dataclass

import anyio
import structlog

from evictd.bus.address import Address
from evictd.client import connect
from evictd.core.errors import HostError, PeerError
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.responder.api import Work
from evictd.responder.handler_state_machine import CancelReason
from evictd.rules.eviction_requests.responders import responder_status
from evictd.workers.responder.hooks.command_hook import Command
from evictd.workers.responder.hooks.container_exec import find_container
from evictd_schemas import ResponderStatus, topics

WAIT_SECONDS = 3_600.0
"""How long past its timeout the original command, or an outage, may delay the undo."""
POLL_SECONDS = 1.0

log = structlog.get_logger(__name__)


@dataclass(frozen=True, kw_only=True)
class Undo:
    """Runs `command` once `original` has ended, if the same instance of the workload still runs."""

    responder: str
    original: Command
    command: Command
    deadline_seconds: float
    engine_address: str | None
    broker: Address | None

    async def restore(self, work: Work) -> None:
        """Run the undo command, unless the original command changed nothing.

        Raises `HostError` or `TimeoutError` if the command fails or cannot be run in time.
        """
        # The original command has not run if it was still waiting for a slot in its first attempt.
        if work.dry_run or (work in self.original.queued and not work.resumed):
            return
        if await self._wait_until_due(work):
            output = await self.command.respond(work)
            log.info("undo command finished", pod=qualified_name(work.pod), output=output)
        elif work.cancel_reason is not CancelReason.STOPPING:
            log.info("undo command skipped: the instance has exited", pod=qualified_name(work.pod))

    async def _wait_until_due(self, work: Work) -> bool:
        """Wait for the original command to end, and return whether the undo is still needed.

        It is not if the instance has exited, or if this process is shutting down.
        """
        status = responder_status(work.eviction.status.responders, self.responder)
        problem = "the original command is still running"
        with anyio.move_on_after(self.deadline_seconds):
            while work.cancel_reason is not CancelReason.STOPPING:
                try:
                    if not await self.original.is_running(work, status or ResponderStatus()):
                        return await self._is_instance_running(work)
                except PeerError as error:
                    problem = str(error)
                await anyio.sleep(POLL_SECONDS)
            return False
        raise HostError(f"the undo command was not run in {self.deadline_seconds:g} s: {problem}")

    async def _is_instance_running(self, work: Work) -> bool:
        """Return whether the target still runs, according to the engine or a new observation.

        A retained observation does not count, because it may predate a reboot.
        """
        if (await find_container(self.engine_address, work.pod)).id:
            return True
        if self.broker is None:
            return False
        async with connect(self.broker, work.node) as cache:
            while work.cancel_reason is not CancelReason.STOPPING:
                for entry in cache.objects(topics.OBSERVATION):
                    if not entry.is_retained and (pods := entry.message.pods) is not None:
                        is_running = any(pod.uid == work.pod.uid and is_active(pod) for pod in pods)
                        if is_running or entry.message.pods_complete:
                            return is_running
                await anyio.sleep(POLL_SECONDS)
        return False
