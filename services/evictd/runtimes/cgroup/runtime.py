"""Runtime that treats each populated child of a parent cgroup as a workload.

The parent's name is the namespace. Cgroups have no labels, so per-workload settings come from the
configuration. A stop sends SIGTERM, waits for the grace period, then sends SIGKILL until the cgroup
is empty. Cgroups that belong to a container engine, systemd or evictd are never stopped.
"""

import asyncio
import signal
import threading
from collections.abc import AsyncIterator, Callable, Collection, Sized
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio
from msgspec import Struct

from evictd.bus.limits import TokenBucket
from evictd.core import structs
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.errors import HostError
from evictd.core.workload_rules.restart_level import is_stop_forbidden
from evictd.runtimes.cgroup import mounts
from evictd.runtimes.cgroup.cache import CgroupCache
from evictd.runtimes.cgroup.oom_kills import OomKillTracker
from evictd.runtimes.cgroup.owners import (
    find_nested_owner,
    find_owner,
    is_systemd_booted,
    list_children,
)
from evictd.runtimes.cgroup.processes import (
    Cgroup,
    Process,
    build_workload_paths,
    compute_uid,
    find_cgroup,
    find_oldest_process,
    kill_cgroup,
    read_pids,
    read_start_time,
    signal_cgroup,
)
from evictd.runtimes.change_monitor import wait_for_change
from evictd.runtimes.interface import (
    KILL_SECONDS,
    Change,
    ChangeKind,
    Listing,
    StopOperation,
    Workload,
)
from evictd.runtimes.settings import SettingsFor, apply_settings, no_settings
from evictd.system.concurrency import RunBlocking, in_thread
from evictd.system.procfs import parse_cgroups
from evictd.system.scheduling import URGENCY, Urgency, limit_threads
from evictd_schemas import Pod, PodReference, Resources
from evictd_schemas.topics import segment_problem
from evictd_schemas.values.observation import RestorePolicy

EXIT_POLL_SECONDS = 0.02
"""Interval between checks of whether a stopping cgroup is empty."""
EXIT_POLLS_PER_SECOND = 250
"""Limit for all stops together, so that waiting for many cgroups takes little CPU time."""
DEFAULT_GRACE_SECONDS = 10
"""Grace period of a cgroup. Matches the container engines' default."""

WATCH_SECONDS = 1.0
"""Polling interval for cgroups that cannot be watched."""
IDLE_WAKEUPS_MAX = 10
"""After this many wakeups without a change, poll instead: a cgroup at its memory limit updates
`memory.events` continuously.
"""
PAUSE_SECONDS_PER_WORKLOAD = 0.003
"""Pause after reporting changes. Each report causes a sample of every workload, so a fixed pause
would make the cost of a drain quadratic.
"""
RESYNC_SECONDS = 60.0
RESYNC_SHARE = 0.1
"""Share of the cgroups reread every `RESYNC_SECONDS`: a process moved out causes no event."""
UNWATCHED = "No plain cgroup can be evicted, but the host and other runtimes are still watched"
GROUPS_MAX = 2_000
"""Maximum child cgroups read. With more, the listing is marked incomplete."""


class CgroupStop(StopOperation):
    """Stops a cgroup's processes with SIGTERM, then SIGKILL once the grace period has passed.

    `verify` returns the cgroup, with an outcome if it must not be signalled. `stops` holds all
    stops in progress.
    """

    def __init__(
        self,
        *,
        uid: str,
        verify: Callable[[], tuple[Cgroup, StopOutcome | None]],
        oom_kills: OomKillTracker,
        stops: Sized,
        run_blocking: RunBlocking,
    ) -> None:
        super().__init__()
        self._uid = uid
        self._verify = verify
        self._oom_kills = oom_kills
        self._stops = stops
        self._group = Cgroup(path="")
        self._run_blocking = run_blocking

    def _wait_seconds(self, grace_seconds: int | None) -> float:
        return DEFAULT_GRACE_SECONDS if grace_seconds is None else grace_seconds

    async def _stop(self) -> StopOutcome:
        try:
            return await self._terminate()
        except HostError as error:
            return StopOutcome(result=StopResult.FAILED, why=str(error))

    def _verify_and_signal(self) -> StopOutcome | None:
        self._group, outcome = self._verify()
        if outcome is None:
            signal_cgroup(self._group, signal.SIGTERM)
        return outcome

    async def _terminate(self) -> StopOutcome:
        queued_seconds = anyio.current_time()
        if (outcome := await self._run_blocking(self._verify_and_signal)) is not None:
            return outcome
        start_seconds = anyio.current_time()
        self._deadline_seconds += start_seconds - queued_seconds  # grace begins with the signal
        while await self._run_blocking(self._is_populated):
            remaining_seconds = self._deadline_seconds - anyio.current_time()
            if remaining_seconds <= 0:
                return await self._kill_until_empty(anyio.current_time() - start_seconds)
            await self._pause(min(remaining_seconds, self._poll_seconds()))
        return StopOutcome(result=StopResult.GONE, why="SIGTERM")

    async def _kill_until_empty(self, waited_seconds: float) -> StopOutcome:
        give_up_seconds = anyio.current_time() + KILL_SECONDS
        while members := await self._run_blocking(partial(read_pids, self._group)):
            if anyio.current_time() >= give_up_seconds:
                why = f"{len(members)} processes remain {KILL_SECONDS:.0f} s after SIGKILL"
                return StopOutcome(result=StopResult.FAILED, why=why)
            await self._run_blocking(partial(kill_cgroup, self._group))
            await self._pause(self._poll_seconds())
        why = f"SIGTERM, then SIGKILL after {waited_seconds:.0f} s"
        return StopOutcome(result=StopResult.GONE, why=why, killed=True)

    def _poll_seconds(self) -> float:
        if self._urgency is Urgency.HARD_THRESHOLD:
            return EXIT_POLL_SECONDS
        return max(EXIT_POLL_SECONDS, len(self._stops) / EXIT_POLLS_PER_SECOND)

    def _is_populated(self) -> bool:
        if members := read_pids(self._group):
            self._oom_kills.observe(self._uid, self._group.memory, members)
        return bool(members)


class CgroupPaths(Struct, frozen=True, kw_only=True):
    """Locations of the host's kernel file systems, which differ when running in a container."""

    cgroup: Path = Path("/sys/fs/cgroup")
    proc: Path = Path("/proc")
    run: Path = Path("/run")


class CgroupRuntime:
    """Runtime for the cgroups directly below `parent`, a path such as `/pods`.

    A cgroup that contains `own_process_id`, evictd's PID, is protected. `paths` locates the host's
    kernel file systems.
    """

    name = "cgroup"

    def __init__(
        self,
        parent: str,
        *,
        own_process_id: int,
        paths: CgroupPaths | None = None,
        settings_for: SettingsFor = no_settings,
        run_blocking: RunBlocking = in_thread,
    ) -> None:
        self._parent = "/" + parent.strip("/")
        self._own_process_id = own_process_id
        self._paths = paths or CgroupPaths()
        self._settings_for = settings_for
        self._run_blocking = limit_threads(run_blocking)
        self._stops: dict[PodReference, CgroupStop] = {}
        self._oom_kills = OomKillTracker(self._paths.proc)
        self._hierarchies: mounts.Hierarchies | None = None
        """The mounts that the last listing found, which a stop need not look for again."""
        self._cache = CgroupCache()
        self._listing = Listing()
        # Each reload raises the first. The second is its value when the listing was made.
        self._settings_generation = self._listed_generation = 0
        self._listing_lock = threading.Lock()
        self._wake_watcher = asyncio.Event()
        self._closed = anyio.Event()

    @property
    def namespace(self) -> str:
        """The last component of the parent cgroup's path, or `_` for the root."""
        return self._parent.rpartition("/")[2] or "_"

    async def list(self) -> Listing:
        """List every child cgroup that contains a process. Cached once `watch` has been called."""
        if self._is_listing_current():
            return self._listing
        previous = self._listing
        listing = await self._run_blocking(self._refresh_listing)
        if listing != previous:
            self._wake_watcher.set()
        return listing

    def _is_listing_current(self) -> bool:
        return (
            self._listed_generation == self._settings_generation
            and self._cache.is_current()
            and not self._listing_lock.locked()
        )

    def drop_cached_settings(self) -> None:
        """Read every cgroup again in the next listing."""
        self._settings_generation += 1

    async def preload(self, pods: Collection[PodReference]) -> None:
        """Read the OOM kill counters of new instances."""
        self._oom_kills.set_running({pod.uid for pod in pods})
        for pod in pods:
            if pod.uid not in self._oom_kills:
                await self.find(pod)

    async def was_oom_killed(self, pod: PodReference) -> bool:
        """Return whether the instance ended with an OOM kill. Its cgroup must still exist."""
        has_kill = await self._run_blocking(partial(self._oom_kills.has_new_kill, pod.uid))
        return has_kill and await self.find(pod) is None

    async def find(self, pod: PodReference) -> Pod | None:
        """Read one child cgroup, or use the cache if urgent: `stop` reads it again anyway."""
        if URGENCY.get() is Urgency.HARD_THRESHOLD and self._is_listing_current():
            for listed in self._listing.workloads:
                if listed.pod.uid == pod.uid and listed.reference == pod:
                    return listed.pod
        if pod.namespace != self.namespace or segment_problem(pod.name) is not None:
            return None
        workload = await self._run_blocking(partial(self._read_unmanaged, pod.name))
        return workload.pod if workload is not None and workload.reference == pod else None

    def _read_unmanaged(self, name: str) -> Workload | None:
        if find_owner(f"{self._parent}/{name}", systemd_booted=is_systemd_booted(self._paths.run)):
            return None
        return self._read_workload(self._hierarchies or mounts.locate(self._paths.cgroup), name)

    async def watch(self) -> AsyncIterator[Change]:
        """Yield an event whenever a child cgroup starts or stops running."""
        await self._run_blocking(partial(self._run_locked, self._cache.start))
        previous = {item.pod.uid: item.pod.runtime_id for item in (await self.list()).workloads}
        resync_seconds = anyio.current_time() + RESYNC_SECONDS
        idle_wakeups = TokenBucket(IDLE_WAKEUPS_MAX, 1 / WATCH_SECONDS)
        while not self._closed.is_set():
            seconds = RESYNC_SECONDS if self._cache.is_complete else WATCH_SECONDS
            await wait_for_change(self._cache.monitor, self._wake_watcher, seconds)
            if anyio.current_time() >= resync_seconds:
                resync_seconds = anyio.current_time() + RESYNC_SECONDS
                await self._run_blocking(partial(self._refresh_listing, RESYNC_SHARE))
            current = {item.pod.uid: item.pod.runtime_id for item in (await self.list()).workloads}
            for uid in previous.keys() - current.keys():
                yield Change(kind=ChangeKind.ENDED, runtime_id=previous[uid])
            for uid in current.keys() - previous.keys():
                yield Change(kind=ChangeKind.STARTED, runtime_id=current[uid])
            if current != previous:
                await anyio.sleep(len(current) * PAUSE_SECONDS_PER_WORKLOAD)
            elif not idle_wakeups.take(anyio.current_time()):
                await anyio.sleep(WATCH_SECONDS)
            previous = current

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Send SIGTERM to the cgroup's processes, then SIGKILL after the grace period."""
        if (running := self._stops.get(pod)) is not None:
            return await running.join(grace_seconds)
        operation = self._stops[pod] = CgroupStop(
            uid=pod.uid,
            verify=partial(self._check_stop_target, pod),
            oom_kills=self._oom_kills,
            stops=self._stops,
            run_blocking=self._run_blocking,
        )
        try:
            return await operation.run(grace_seconds)
        finally:
            del self._stops[pod]

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        """Refuse to start a stopped cgroup, because its original commands are unknown."""
        del runtime_id
        if namespace != self.namespace or segment_problem(name) is not None:
            return StartOutcome(
                result=StartResult.NOT_FOUND, why="not a child of the configured parent cgroup"
            )
        try:
            workload = await self._run_blocking(partial(self._read_unmanaged, name))
        except HostError as error:
            return StartOutcome(result=StartResult.FAILED, why=str(error))
        if workload is not None:
            return StartOutcome(result=StartResult.RUNNING)
        why = "evictd cannot start a plain cgroup; restart its processes manually"
        return StartOutcome(result=StartResult.REFUSED, why=why)

    async def exists(self, namespace: str, name: str, runtime_id: str) -> bool | None:
        """Return whether a stopped cgroup's directory still exists, or None if that is unknown."""
        if namespace != self.namespace or runtime_id != f"{self._parent.rstrip('/')}/{name}":
            return None
        try:
            return await self._run_blocking(partial(self._exists, runtime_id))
        except HostError:
            return None

    def _exists(self, path: str) -> bool | None:
        hierarchies = mounts.locate(self._paths.cgroup)
        return bool(find_cgroup(hierarchies, path).directories) if hierarchies.roots else None

    async def close(self) -> None:
        """Stop watching for changes."""
        self._closed.set()
        self._wake_watcher.set()
        with suppress(HostError):
            await self._run_blocking(partial(self._run_locked, self._cache.close))

    def _run_locked(self, function: Callable[[], None]) -> None:
        with self._listing_lock:
            function()

    def _refresh_listing(self, expire_share: float = 0.0) -> Listing:
        with self._listing_lock:
            generation = self._settings_generation
            is_reloaded = generation != self._listed_generation
            self._listing = self._read_listing(1.0 if is_reloaded else expire_share)
            self._listed_generation = generation
            return self._listing

    def _read_listing(self, expire_share: float = 0.0) -> Listing:
        hierarchies = self._hierarchies = mounts.locate(self._paths.cgroup)
        if not hierarchies.roots:
            problem = f"{UNWATCHED}: no cgroup file system is mounted at {self._paths.cgroup}"
            return Listing(complete=False, problems=(problem,))
        systemd_booted = is_systemd_booted(self._paths.run)
        if (owner := find_owner(self._parent, systemd_booted=systemd_booted)) is not None:
            return Listing(problems=(f"{UNWATCHED}: cgroup {self._parent} belongs to {owner}",))
        parents = [root / self._parent.strip("/") for root in hierarchies.roots]
        self._cache.begin_listing(parents, expire_share)
        names = self._list_unmanaged_children(hierarchies)
        truncated = len(names) > GROUPS_MAX
        problems = (
            [f"Only {GROUPS_MAX} of the {len(names)} cgroups in {self._parent} are watched"]
            if truncated
            else []
        )
        workloads = []
        unread = set(names[GROUPS_MAX:])
        for name in names[:GROUPS_MAX]:
            if (invalid := segment_problem(name)) is not None:
                problems.append(
                    f"Cgroup {name!r} in {self._parent} cannot be evicted; the others are still "
                    f"watched. Rename it: {invalid}"
                )
                continue
            try:
                workloads.append(self._cache.get(name, partial(self._read_workload, hierarchies)))
            except HostError as error:
                unread.add(name)
                problems.append(
                    f"evictd cannot read {self.namespace}/{name}, and may be unable to stop it. It "
                    f"still watches the other workloads. The error was: {error}"
                )
        running = tuple(workload for workload in workloads if workload is not None)
        self._oom_kills.set_running({workload.pod.uid for workload in running})
        return Listing(
            workloads=running,
            complete=not unread,
            problems=tuple(problems),
            unread=frozenset((self.namespace, name) for name in unread) or None,
        )

    def _list_unmanaged_children(self, hierarchies: mounts.Hierarchies) -> tuple[str, ...]:
        systemd_booted = is_systemd_booted(self._paths.run)
        children = {*list_children(root / self._parent.strip("/")) for root in hierarchies.roots}
        unmanaged = (
            name for name in children if find_owner(name, systemd_booted=systemd_booted) is None
        )
        return tuple(sorted(unmanaged))

    def _read_workload(self, hierarchies: mounts.Hierarchies, name: str) -> Workload | None:
        """Read a child cgroup, or return None if it is empty. Malformed files raise `HostError`."""
        group = find_cgroup(hierarchies, f"{self._parent.rstrip('/')}/{name}")
        if (identity := self._identify(group, name)) is None:
            return None
        pod, oldest_process = identity
        pod = structs.replace(
            pod,
            start_time=read_start_time(oldest_process, self._paths.proc),
            requests=_read_requests(group) | pod.requests,
            limits=_read_limits(group),
        )
        return Workload(pod=pod, paths=build_workload_paths(group, oldest_process.id))

    def _identify(self, group: Cgroup, name: str) -> tuple[Pod, Process] | None:
        """Return a pod with the cgroup's UID, settings and protection, and its oldest process."""
        members = read_pids(group)
        oldest_process = find_oldest_process(members, self._paths.proc)
        uid = (
            None if oldest_process is None else compute_uid(group, oldest_process, self._paths.proc)
        )
        if oldest_process is None or uid is None:
            return None
        self._oom_kills.observe(uid, group.memory, members)
        pod = Pod(
            namespace=self.namespace,
            name=name,
            uid=uid,
            runtime=self.name,
            runtime_id=group.path,
            termination_grace_period_seconds=DEFAULT_GRACE_SECONDS,
        )
        configured = apply_settings(pod, self._settings_for(self.namespace, name))
        pod = structs.replace(configured, restore=RestorePolicy.NEVER)  # cannot be started
        if (manager := self._find_manager(group, members)) is not None:
            reason = f"managed by {manager}"
            pod = structs.replace(pod, protected=True, managed_by=manager, protected_reason=reason)
        return pod, oldest_process

    def _find_manager(self, group: Cgroup, members: set[int]) -> str | None:
        """Return the name of the software that makes this cgroup unsafe to stop, or None.

        That is `evictd` if it runs in the cgroup, or a manager such as Docker that owns a nested
        cgroup.
        """
        if self._own_process_id in members or self._contains_evictd(group):
            return "evictd"
        systemd_booted = is_systemd_booted(self._paths.run)
        for directory in group.directories:
            if (owner := find_nested_owner(directory, systemd_booted=systemd_booted)) is not None:
                return owner
        return None

    def _contains_evictd(self, group: Cgroup) -> bool:
        """Return whether this evictd process runs in the cgroup or one of its descendants.

        Reads `/proc/self/cgroup`, since the configured procfs may use another PID namespace.
        """
        own_paths = parse_cgroups(mounts.try_read_text(Path("/proc/self/cgroup"))).values()
        return any((path + "/").startswith(group.path + "/") for path in own_paths)

    def _check_stop_target(self, pod: PodReference) -> tuple[Cgroup, StopOutcome | None]:
        """Check that the cgroup to stop is still the same workload instance and is not protected.

        Returns the cgroup, with None if the stop may proceed or else the result to report.
        """
        path = f"{self._parent.rstrip('/')}/{pod.name}"
        group = Cgroup(path=path)
        if pod.namespace != self.namespace or segment_problem(pod.name) is not None:
            return group, StopOutcome(result=StopResult.NOT_FOUND)
        systemd_booted = is_systemd_booted(self._paths.run)
        if (owner := find_owner(path, systemd_booted=systemd_booted)) is not None:
            return group, StopOutcome(
                result=StopResult.REFUSED, why=f"the cgroup belongs to {owner}"
            )
        group = find_cgroup(self._hierarchies or mounts.locate(self._paths.cgroup), path)
        if (identity := self._identify(group, pod.name)) is None:
            return group, StopOutcome(result=StopResult.NOT_FOUND)
        current, _ = identity
        if current.uid != pod.uid:
            return group, StopOutcome(result=StopResult.OTHER_UID)
        if is_stop_forbidden(current):
            manager = current.managed_by
            why = (
                "the cgroup is protected"
                if manager is None
                else f"the cgroup is managed by {manager}"
            )
            return group, StopOutcome(result=StopResult.REFUSED, why=why)
        return group, None


def _read_requests(group: Cgroup) -> Resources:
    """Derive a memory request from the cgroup's memory protection.

    Uses the greater of `memory.low` and `memory.min` on cgroup v2, and the soft limit on v1.
    """
    if group.memory is None:
        return {}
    names = ("memory.low", "memory.min", "memory.soft_limit_in_bytes")
    amounts = (mounts.read_limit_bytes(group.memory, name) for name in names)
    amount = max((amount for amount in amounts if amount is not None), default=None)
    return {} if amount is None else {"memory": amount}


def _read_limits(group: Cgroup) -> Resources:
    if group.memory is None:
        return {}
    amount = mounts.read_limit_bytes(group.memory, "memory.max", "memory.limit_in_bytes")
    return {} if amount is None else {"memory": amount}
