"""`evictd request --restart`: restart a workload, or a service one replica at a time.

The restart of each replica is an ordinary eviction request. A `Replacement` then follows the new
instance until it is ready. The exit code `WORK_LOST` means that a replica has restarted, but may
have lost work; with `--strict`, it ends the command.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import anyio

from evictd.core.errors import HostError, PeerError
from evictd.core.workloads.names import format_pod_names, qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.interfaces.cli.connection import BusOptions, utc_now
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.cli.request_progress import WORK_LOST, follow_request
from evictd.interfaces.operations.eviction_requests import RequestOptions, build_handle
from evictd.interfaces.operations.reply_watcher import TimedOutError
from evictd.interfaces.operations.restarts import (
    Replacement,
    check_restart_support,
    choose_pause,
    find_replicas,
    wait_for_complete_list,
)
from evictd.interfaces.views.health.node_health import explain_unreachable, rule_out_clock_skew
from evictd.interfaces.views.text.formatting import format_duration
from evictd.rules.host.restore.dependencies import MIN_UPTIME_SECONDS
from evictd_schemas import Pod


@dataclass(kw_only=True)
class RollingRestart:
    """The settings of one command. `pause_seconds` is None for the default."""

    options: RequestOptions
    output: str
    pause_seconds: float | None
    ready_seconds: float
    is_strict: bool

    async def run(self, bus: BusOptions) -> int:
        """Return the exit code. Raises `HostError` for a replica that does not become ready."""
        async with bus.connect(writable=True) as cache:
            node, _ = find_replicas(cache, self.options.pod, self.options.uid)
            check_restart_support(cache, node)
            await rule_out_clock_skew(cache, node)
            if problem := explain_unreachable(cache, node, utc_now()):
                raise PeerError(f"{node} is unreachable: {problem}")
            await wait_for_complete_list(cache, node)
            _, pods = find_replicas(cache, self.options.pod, self.options.uid)
            if not self.options.dry_run:
                self._announce(pods)
            remaining = [Replacement(cache, node, pod) for pod in pods]
            try:
                with anyio.move_on_after(bus.timeout):
                    return await self._restart_all(remaining)
                raise TimedOutError(f"timed out after {bus.timeout:g} s")
            finally:
                if remaining:
                    print_notice(
                        f"not restarted: {format_pod_names([item.old for item in remaining])}"
                    )

    def _announce(self, pods: Sequence[Pod]) -> None:
        if len(pods) > 1:
            print_notice(f"restarting one replica at a time: {format_pod_names(pods)}")
        if unchecked := [pod for pod in pods if not pod.has_health_check]:
            pause = format_duration(choose_pause(unchecked[0], self.pause_seconds))
            wait = f"; waiting {pause} between replicas (--pause)" if len(pods) > 1 else ""
            print_notice(f"warning: without a health check, running counts as ready{wait}")

    async def _restart_all(self, remaining: list[Replacement]) -> int:
        """Restart the replicas in order, removing each from the list as it begins."""
        restarted: list[Replacement] = []
        while remaining:
            for earlier in restarted:
                await earlier.check_stays_ready()
            replica = remaining.pop(0)
            code = await self._request(replica) if replica.is_old_running() else 0
            if code in (0, WORK_LOST) and not self.options.dry_run:
                await self._wait_for(replica, is_last=bool(code) or not remaining)
                restarted.append(replica)
            if code:
                return code
        return 0

    async def _request(self, replica: Replacement) -> int:
        cache, target = replica.cache, pod_reference(replica.old)
        request = build_handle(replica.node, target, self.options)
        outcome = await follow_request(
            cache, request, self.options.build_request(target), self.output
        )
        assert outcome is not None  # noqa: S101 - it has waited
        if outcome.exit_code:
            return outcome.exit_code
        if not (outcome.is_restarting or self.options.dry_run):
            name = qualified_name(target)
            if outcome.is_stop_requested:
                raise HostError(
                    f"{name} was not restarted, because another request wanted it stopped"
                )
            print_notice(f"warning: {name} exited by itself, so only its restart policy starts it")
            if replica.old.lacks_restart_policy:
                raise HostError(f"{name} has no restart policy; start it yourself")
        return WORK_LOST if self.is_strict and outcome.warnings else 0

    async def _wait_for(self, replica: Replacement, *, is_last: bool) -> None:
        pod, name = replica.old, qualified_name(replica.old)
        print_notice(f"waiting up to {format_duration(self.ready_seconds)} for {name} to be ready")
        await replica.wait_until_ready(self.ready_seconds)
        pause = choose_pause(pod, self.pause_seconds)
        if is_last:
            default = 0 if pod.has_health_check else MIN_UPTIME_SECONDS
            await replica.check_stays_ready(self.pause_seconds or default)
            print_notice(f"{name} is ready")
        else:
            print_notice(f"{name} is ready; the next replica follows in {format_duration(pause)}")
            await replica.check_stays_ready(pause)
