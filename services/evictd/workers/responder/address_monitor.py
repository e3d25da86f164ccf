"""Report changed addresses, and run each affected proxy's `reloadCommand`.

`policy.addresses` decides. The commands and the writes of its state run in the background, so no
stop or start waits for them.

A container that evictd has stopped may start again at another IP address, and a reverse proxy that
resolved its name earlier then uses the wrong one. A move is such a change. A suspect is a proxy
that may still have the old address. A round is one pass over the proxies, and its number identifies
the reloads that it starts.
"""

import asyncio
import itertools
from collections.abc import Container, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import anyio
import msgspec
import structlog
from anyio.abc import TaskGroup

from evictd.core import structs
from evictd.core.errors import EvictdError
from evictd.core.workload_rules.address_conflicts import find_outside_conflicts
from evictd.core.workload_rules.addresses import (
    Addresses,
    describe_changes,
    describe_reload_failure,
    format_key,
)
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.framework.context import WorkerContext
from evictd.framework.publisher import Publisher
from evictd.messages.events import emit
from evictd.runtimes.interface import Proxy, ProxyLister, Runtime
from evictd.system.storage.state_file import StateFile
from evictd.workers.responder.policy import addresses, stale_proxies
from evictd.workers.responder.policy.addresses import AddressState, Move
from evictd_schemas import AddressChange, Pod, PodReference, Stopped, topics
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.restores import AddressChanged, ProxyReloaded, ProxyReloadFailed
from evictd_schemas.orders import RestoreWait
from evictd_schemas.outages import StaleProxy
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.orders import WaitCode

FILE_NAME = "addresses.json"
FILE_SECONDS = 5.0
RELOAD_SECONDS = 30.0
PAUSE_SECONDS = 1.0
"""The least time between two reloads of a proxy. The starts within it share one reload."""
OVERLAPPING_ATTEMPTS_MAX = 3
"""Per proxy. nginx can spend 10 s on the name of a stopped upstream before it fails, and the
attempt that follows that upstream's start must not wait for this.
"""
CONCURRENT_RELOADS_MAX = 8

log = structlog.get_logger(__name__)


class AddressMonitor:
    """Follows the addresses that evictd's stops free. A `path` of None stores nothing."""

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        publisher: Publisher,
        runtimes: Sequence[Runtime],
        path: Path | None,
    ) -> None:
        self._context = context
        self._publisher = publisher
        self._listers = [runtime for runtime in runtimes if isinstance(runtime, ProxyLister)]
        self._file = StateFile(path, context.run_blocking)

        self._state = AddressState()
        self._compared_state = self._state
        """The state after the last search for changes, which is repeated only if needed."""
        self._pods: Sequence[Pod] = ()
        self._observed: dict[str, Addresses] = {}
        self._attempts: list[tuple[str, int]] = []
        """The proxy's UID and the round of each reload in progress."""
        self._slots = anyio.Semaphore(CONCURRENT_RELOADS_MAX)
        self._work_added = asyncio.Event()
        self._state_changed = asyncio.Event()

    async def load(self) -> None:
        """Read the state of the previous process. Call this first."""
        decode = partial(msgspec.json.decode, type=AddressState)
        self._state = await self._file.read(decode, FILE_SECONDS) or self._state

    def record_stop(
        self, name: str, uid: str, former: Addresses, time: datetime | None = None
    ) -> None:
        """Remember the addresses of `namespace/name`, which evictd stopped at `time` or now."""
        time = time or self._context.clock.now().utc
        self._update(addresses.record_stop(self._state, name, uid, former, time))

    def forget_stop(self, name: str) -> None:
        """Stop waiting for a workload that was removed."""
        self._update(addresses.forget_stop(self._state, name))

    def clear_proxy(self, pod: PodReference) -> None:
        """Stop suspecting a proxy of having an old address."""
        self._set_suspects(stale_proxies.clear(self._state.suspects, pod))

    def list_stale_proxies(self) -> tuple[StaleProxy, ...]:
        return stale_proxies.list_stale(self._state.suspects.values())

    def compare_with_stop(self, name: str, new: Addresses) -> tuple[AddressChange, ...]:
        """Return the changed addresses of a workload that has just started."""
        return addresses.compare_with_stop(self._state, name, new, self._pods)

    def find_wait(self, record: Stopped, evicted: Container[str]) -> RestoreWait | None:
        """Return a wait if a start could take the address of a service that ended by other means.

        `evicted` names the workloads that evictd has stopped, whose order the evictor decides.
        """
        running = set(map(qualified_name, self._pods))
        ended = {
            name: seen
            for name, seen in self._state.last_seen.items()
            if name not in running and name not in evicted
        }
        conflicts = find_outside_conflicts(record, ended, self._pods)
        if not conflicts:
            return None
        return RestoreWait(code=WaitCode.ADDRESS, message=conflicts[0].describe())

    def observe(self, listed: Sequence[Pod], *, is_complete: bool) -> None:
        """Look for address changes in a new observation.

        If its list is incomplete, the known workloads that it lacks count as still running.
        """
        known = listed if is_complete else (*self._pods, *listed)
        pods = list(filter(is_active, {qualified_name(pod): pod for pod in known}.values()))
        previous, self._observed = self._observed, {pod.uid: pod.addresses for pod in pods}
        self._pods = pods

        # A reload fails while an upstream is stopped, so retry whenever a workload has started.
        if self._observed.keys() - previous.keys():
            self._update(addresses.retry_reloads(self._state))
        if self._observed != previous or self._state is not self._compared_state:
            stopped = set(filter(self._is_stopped, addresses.list_awaited(self._state)))
            time = self._context.clock.now().utc
            self._update(addresses.detect_changes(self._state, pods, stopped, time))
            self._compared_state = self._state

        # Wait until all moves are recorded, or a return to an old address would add a new suspect.
        if is_complete and self._state.suspects and not self._state.moves:
            self._set_suspects(stale_proxies.drop_resolved(self._state.suspects, pods))
        self._wake_if_due()

    async def run(self) -> None:
        """Serve until cancelled."""
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._save_changes)
            for round_number in itertools.count():
                await self._work_added.wait()
                self._work_added.clear()
                try:
                    proxies = [item for one in self._listers for item in await one.list_proxies()]
                except EvictdError as error:  # The next observation causes another attempt.
                    log.debug("failed to list proxies", problem=str(error))
                else:
                    self._dispatch(proxies if self._is_acting() else (), round_number, tasks)
                await anyio.sleep(PAUSE_SECONDS)

    def _dispatch(self, proxies: Sequence[Proxy], round_number: int, tasks: TaskGroup) -> None:
        """Report the new moves, and start the reloads that are due."""
        for move in self._state.moves:
            if move.changes:
                self._report_changes(move, proxies)

        networks = {proxy.pod: proxy.networks for proxy in proxies}
        reloaded = {pod.uid for pod in networks}
        time = self._context.clock.now().utc
        self._update(addresses.suspect_proxies(self._state, self._pods, reloaded, time))
        self._update(addresses.schedule_reloads(self._state, networks))

        for proxy in proxies:
            if self._is_due(uid := proxy.pod.uid):
                self._attempts.append((uid, round_number))
                self._update(addresses.begin_reload(self._state, uid, round_number))
                tasks.start_soon(self._reload, proxy, round_number)

    async def _reload(self, proxy: Proxy, round_number: int) -> None:
        problem: str | None = f"it did not end within {RELOAD_SECONDS:g} s"
        async with self._slots:
            if self._is_acting():
                with anyio.move_on_after(RELOAD_SECONDS) as timeout:
                    problem = await proxy.reload()
                self._record_result(
                    proxy.pod, round_number, problem, has_timed_out=timeout.cancelled_caught
                )
        self._attempts.remove((proxy.pod.uid, round_number))
        self._wake_if_due()

    def _record_result(
        self, pod: PodReference, round_number: int, problem: str | None, *, has_timed_out: bool
    ) -> None:
        """Record and report how a reload ended. A `problem` of None means success."""
        if (pending := self._state.reloads.get(pod.uid)) is None:
            return

        name = qualified_name(pod)
        if problem is None:
            self._update(addresses.complete_reload(self._state, pod.uid, round_number))
            self.clear_proxy(pod)
            message = f"The reloadCommand of {name} succeeded"
            self._emit(ProxyReloaded(message=message, pod=pod, recovered=pending.has_failed), pod)
            return

        self._update(addresses.fail_reload(self._state, pod.uid, has_timed_out=has_timed_out))
        if proxy := next((item for item in self._pods if item.uid == pod.uid), None):
            suspects = self._state.suspects
            time = self._context.clock.now().utc
            self._set_suspects(stale_proxies.record_failure(suspects, proxy, problem, time))

        is_retried = pod.uid in self._state.reloads
        message = describe_reload_failure(name, problem, is_retried=is_retried)
        repeated = pending.has_failed and is_retried
        self._emit(
            ProxyReloadFailed(message=message, pod=pod, problem=problem, repeated=repeated), pod
        )

    def _report_changes(self, move: Move, proxies: Sequence[Proxy]) -> None:
        concerned = (item for item in proxies if move.concerns(item.pod, item.networks))
        names = tuple(qualified_name(proxy.pod) for proxy in concerned)
        name = qualified_name(move.pod)
        is_harmless = move.is_harmless
        stale = move.exposed.keys() - {proxy.pod.uid for proxy in proxies}
        data = AddressChanged(
            message=describe_changes(name, move.changes, names, is_harmless=is_harmless),
            pod=move.pod,
            address_changes=move.changes,
            proxies=names,
            stale_proxies=tuple(qualified_name(pod) for pod in self._pods if pod.uid in stale),
            is_harmless=is_harmless,
        )
        keys = (format_key(change.network, change.new) for change in move.changes)
        self._emit(data, move.pod, transition="|".join(keys))

    def _is_stopped(self, name: str) -> bool:
        """Whether a workload has a `Stopped` record."""
        namespace, _, own_name = name.partition("/")
        topic = topics.STOPPED.at(self._context.node, namespace=namespace, name=own_name)
        return topic in self._publisher.published

    def _is_acting(self) -> bool:
        rules = self._context.rules(self._context.node)
        return rules is not None and rules.mode is Mode.ACT

    def _is_due(self, uid: str) -> bool:
        pending = self._state.reloads.get(uid)
        running = sum(proxy == uid for proxy, _ in self._attempts)
        return pending is not None and pending.is_due and running < OVERLAPPING_ATTEMPTS_MAX

    def _wake_if_due(self) -> None:
        if self._state.moves or any(map(self._is_due, self._state.reloads)):
            self._work_added.set()

    def _set_suspects(self, suspects: stale_proxies.Suspects) -> None:
        if suspects != self._state.suspects:
            self._update(structs.replace(self._state, suspects=suspects))

    def _update(self, state: AddressState) -> None:
        if addresses.needs_saving(state, self._state):
            self._state_changed.set()
        self._state = state

    async def _save_changes(self) -> None:
        while True:
            await self._state_changed.wait()
            self._state_changed.clear()
            await self._file.write(partial(msgspec.json.encode, self._state), FILE_SECONDS)

    def _emit(self, data: EventData, pod: PodReference, transition: str = "") -> None:
        time = self._context.clock.now().utc
        effect = emit(
            data,
            node=self._context.node,
            worker=Role.RESPONDER,
            time=time,
            about=pod.uid,
            transition=transition or time.isoformat(),
            subject=qualified_name(pod),
        )
        self._publisher.emit(effect.topic, effect.event)
