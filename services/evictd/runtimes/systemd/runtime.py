"""Runtime that treats the configured systemd services, scopes and slices as workloads.

Each `systemctl` call spawns a process, so listings are cached. The invocation symlinks in
`/run/systemd/units` are watched to learn whether any unit has started or stopped. If systemd
does not maintain them, every listing calls `systemctl`.

An *invocation* is one run of a unit. A `StopSet` is a unit together with everything that systemd
stops with it. A unit is protected if any member of its stop set is.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from math import ceil
from pathlib import Path

import anyio
from msgspec import Struct

from evictd.config.validation.units import unit_patterns
from evictd.core import structs
from evictd.core.bounded import store_recent
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.errors import EvictdError, NotFoundError
from evictd.core.text.formatting import abbreviate
from evictd.core.workload_rules.outages import ExitStatus
from evictd.core.workload_rules.restart_level import is_stop_forbidden
from evictd.core.workloads.pods import PROTECTED_ANNOTATION
from evictd.runtimes.cgroup import mounts, owners, processes
from evictd.runtimes.change_monitor import ChangeMonitor, wait_for_change
from evictd.runtimes.interface import (
    Change,
    ChangeKind,
    Listing,
    Workload,
    WorkloadPaths,
    instance_uid,
)
from evictd.runtimes.settings import SettingsFor, apply_settings, no_settings
from evictd.runtimes.systemd import protected_units
from evictd.runtimes.systemd.dependents import DependentsStore, DependentsTracker
from evictd.runtimes.systemd.exits import read_unit_exit
from evictd.runtimes.systemd.oom_kills import wait_for_oom_kill
from evictd.runtimes.systemd.systemctl_client import STOP_TIMEOUT_SECONDS_MAX, Manager
from evictd.runtimes.systemd.units import UNITS_MAX, StopSet, StopSets, Unit, resolve_stop_sets
from evictd.system.concurrency import RunBlocking, cancel_and_wait, in_thread
from evictd.system.procfs import parse_cgroups
from evictd.system.scheduling import limit_threads
from evictd_schemas import Pod, PodReference, Resources
from evictd_schemas.sources import SystemdSource
from evictd_schemas.topics import segment_problem
from evictd_schemas.values.observation import RestorePolicy

INVOCATION_PREFIX = "invocation:"
INVOCATION_LINKS_MAX = 20_000
"""Maximum invocation symlinks read, far more than the units on a real host."""

RUNTIME_NAME = "systemd"
NAMESPACE = "systemd"

UNREADY_CACHE_SECONDS = 5.0
"""Lifetime of a listing with a unit in transition, since becoming ready changes no symlink."""
LISTING_CACHE_SECONDS = 30.0
"""Lifetime of a cached listing while no unit starts or stops. Near a threshold the collector
samples ten times a second, too often to spawn `systemctl` each time.
"""
WATCH_SECONDS = 1.0
"""Polling interval for started and stopped units, if inotify is unavailable."""
OOM_KILLED_MAX = 100
NAMED_MAX = 5
"""Maximum unit names in one message. The rest are only counted."""


def read_invocation_ids(run_path: Path) -> dict[str, str] | None:
    """Map each active unit to its invocation ID (blocking).

    None if the symlinks are unavailable.
    """
    directory = run_path / "systemd" / "units"
    try:
        links = [path for path in directory.iterdir() if path.name.startswith(INVOCATION_PREFIX)]
    except OSError:
        return None
    invocation_ids = {}
    for link in links[:INVOCATION_LINKS_MAX]:
        with suppress(OSError):  # the unit has just stopped
            invocation_ids[link.name.removeprefix(INVOCATION_PREFIX)] = str(link.readlink())
    return invocation_ids


class StopRules(Struct, frozen=True, kw_only=True):
    """Determines which units may be stopped.

    `covers` tests whether the configuration selects a unit. `own_groups` (evictd's cgroups) and
    `own_units` (patterns of units that evictd needs) are protected.
    """

    covers: Callable[[str], bool]
    own_groups: frozenset[str] = frozenset()
    own_units: tuple[str, ...] = ()


def build_pod(
    stop_set: StopSet, settings_for: SettingsFor, rules: StopRules, listed: Iterable[str]
) -> Pod:
    """Build a unit's `Pod`, applying configuration and then built-in protection.

    `listed` names all units that are workloads; only those count as dependencies.
    """
    unit = stop_set.unit
    needs = sorted(unit.needs.intersection(listed) - {unit.id})
    pod = Pod(
        namespace=NAMESPACE,
        name=unit.id,
        uid=stop_set.uid,
        runtime=RUNTIME_NAME,
        runtime_id=unit.id,
        ready=unit.active_state in ("active", "reloading", "refreshing"),
        start_time=unit.active_since,
        termination_grace_period_seconds=_grace_seconds(stop_set),
        depends_on=tuple(f"{NAMESPACE}/{name}" for name in needs),
        requests=_memory_resources(max(unit.memory_min_bytes or 0, unit.memory_low_bytes or 0)),
        limits=_memory_resources(unit.memory_max_bytes or 0),
        lacks_restart_policy=unit.lacks_restart_policy,
        follows_crash=unit.follows_crash,
    )
    configured = apply_settings(pod, settings_for(NAMESPACE, unit.id))
    if unit.is_transient or unit.refuses_start:  # it cannot be started again
        configured = structs.replace(configured, restore=RestorePolicy.NEVER)
    why = protected_units.check_stop_set(
        stop_set, partial(_check_member, stop_set, settings_for, rules)
    )
    if why is None:
        return configured
    return structs.replace(
        configured,
        protected=True,
        managed_by="evictd" if why == protected_units.EVICTD else None,
        annotations={PROTECTED_ANNOTATION: why},
    )


def check_topic_name(unit: Unit) -> str | None:
    """Return the reason a unit's name is invalid in an MQTT topic, or None. Escapes are valid."""
    problem = segment_problem(unit.id)
    return (
        None
        if problem is None
        else f"Unit {unit.id!r} cannot be evicted; the others are still watched. Its name cannot "
        f"be used in an MQTT topic: {problem}"
    )


def _check_member(
    stop_set: StopSet, settings_for: SettingsFor, rules: StopRules, unit: Unit
) -> str | None:
    """Return the reason a unit affected by a stop is protected, or None.

    A running dependent must itself be selected in the configuration.
    """
    if unit.control_group and any(
        f"{group}/".startswith(f"{unit.control_group}/") for group in rules.own_groups
    ):
        return protected_units.EVICTD
    if (why := protected_units.check_unit(unit)) is not None:
        return why
    if protected_units.matches(unit.names, rules.own_units):
        return protected_units.BROKER
    if unit is stop_set.unit:
        return None
    settings = settings_for(NAMESPACE, unit.id)
    if settings is not None and (settings.protect or settings.enable is False):
        return "it is protected"
    is_unselected = unit in stop_set.dependants and unit.runs and not rules.covers(unit.id)
    return "it is not listed in sources.runtimes.systemd" if is_unselected else None


def _grace_seconds(stop_set: StopSet) -> int:
    """Return the longest stop timeout among the units that stop together."""
    times = [unit.stop_seconds for unit in (stop_set.unit, *stop_set.along) if unit.runs]
    longest = max(
        (STOP_TIMEOUT_SECONDS_MAX if time is None else time for time in times), default=0.0
    )
    return ceil(min(longest, STOP_TIMEOUT_SECONDS_MAX))


def _memory_resources(amount_bytes: int) -> Resources:
    return {"memory": amount_bytes} if amount_bytes else {}


class Selection:
    """The unit names and patterns configured in `sources.runtimes.systemd`."""

    def __init__(self, source: SystemdSource) -> None:
        self.patterns = unit_patterns(source)
        self._has_slices = bool(source.slices)

    def covers(self, name: str) -> bool:
        """Return whether the configuration selects this unit."""
        return any(fnmatchcase(name, pattern) for pattern in self.patterns)

    def may_cover(self, name: str) -> bool:
        """Return whether the unit is selected or could be inside a selected slice."""
        return self._has_slices or self.covers(name)


class SystemdPaths(Struct, frozen=True, kw_only=True):
    """Locations of the host files that the systemd runtime uses.

    `memory` is the state file that records stopped dependents. If None, they are forgotten when
    evictd restarts.
    """

    cgroup: Path = Path("/sys/fs/cgroup")
    run: Path = Path("/run")
    own_process: Path = Path("/proc/self")
    memory: Path | None = None


class SystemdRuntime:
    """Runtime for the systemd units selected in the configuration.

    `own_units` holds patterns of units that evictd needs, such as its broker. Set `engine_listed`
    if a container runtime is also active, so that units wrapping a container are left to it.
    """

    name = RUNTIME_NAME

    def __init__(
        self,
        selection: Selection,
        *,
        manager: Manager | None = None,
        own_units: Iterable[str] = (),
        engine_listed: bool = False,
        paths: SystemdPaths | None = None,
        settings_for: SettingsFor = no_settings,
        run_blocking: RunBlocking = in_thread,
    ) -> None:
        self._selection = selection
        self._manager = manager or Manager()
        self._own_units = tuple(own_units)
        self._engine_listed = engine_listed
        self._paths = paths or SystemdPaths()
        self._settings_for = settings_for
        self._run_blocking = limit_threads(run_blocking)
        self._refresh: asyncio.Task[Listing] | None = None
        self._units: tuple[Unit, ...] = ()
        self._listed: dict[str, Pod] = {}
        self._memory_cgroups: dict[str, str | None] = {}
        self._oom_killed: dict[str, None] = {}
        """The UIDs that the kernel has killed while their stop was pending."""
        self._monitor: ChangeMonitor | None = None
        self._invocations: dict[str, str] | None = None
        self._invocations_lock = asyncio.Lock()
        self._wake_watcher = asyncio.Event()
        self._cached: tuple[float, Mapping[str, str], Listing] | None = None
        store = DependentsStore(self._paths.memory, run_blocking)
        self._dependents = DependentsTracker(self._manager, store)
        self._closed = anyio.Event()
        self._settings_generation = 0

    def drop_cached_settings(self) -> None:
        """Apply the configuration again in the next listing."""
        self._settings_generation += 1
        self._cached, self._listed = None, {}

    async def list(self) -> Listing:
        """List the selected units that have running processes.

        On a slow host the query outlives a caller that gives up, and serves the next one.
        """
        if self._refresh is None or self._refresh.done():
            self._refresh = asyncio.create_task(self._read_listing())
        return await asyncio.shield(self._refresh)

    async def _read_listing(self) -> Listing:
        now_seconds = anyio.current_time()
        invocations = await self._read_invocations()
        units = None
        if self._cached is not None and invocations is not None:
            cached_seconds, cached_invocations, listing = self._cached
            is_settled = all(workload.pod.ready for workload in listing.workloads)
            lifetime = LISTING_CACHE_SECONDS if is_settled else UNREADY_CACHE_SECONDS
            if now_seconds - cached_seconds < lifetime:
                if invocations == cached_invocations:
                    return listing
                # The units that have started, stopped or restarted since the cached listing.
                changed = {name for name, _ in invocations.items() ^ cached_invocations.items()}
                units = await self._update_units(changed)
        if units is None:
            units = await self._manager.show(self._selection.patterns)
            cached_seconds = anyio.current_time()
        stop_sets = await resolve_stop_sets(self._manager.show, units)
        while True:  # A reload may happen meanwhile.
            generation = self._settings_generation
            listing = await self._run_blocking(partial(self._build_listing, stop_sets))
            if generation == self._settings_generation:
                break
        self._units = units
        self._cached = None if invocations is None else (cached_seconds, invocations, listing)
        self._listed = {workload.pod.name: workload.pod for workload in listing.workloads}
        self._memory_cgroups = {
            workload.pod.uid: workload.paths.memory_cgroup for workload in listing.workloads
        }
        return listing

    async def _update_units(self, changed: set[str]) -> tuple[Unit, ...] | None:
        """Query only the units that started or stopped. Return None if others may be affected.

        systemd answers for one unit at a time, so a full query would delay noticing a new one.
        """
        kept = {unit.id: unit for unit in self._units if unit.id not in changed}
        if any(unit.is_slice for unit in self._units) or not all(
            map(self._selection.covers, changed)
        ):
            return None
        shown = await self._manager.show(sorted(changed))
        if any(unit.needs & kept.keys() for unit in shown):
            return None
        return (*kept.values(), *(unit for unit in shown if unit.load_state != "not-found"))

    async def preload(self, pods: Collection[PodReference]) -> None:
        """List the units if one is new, so that `find` needs no `systemctl` call."""
        if any(self._get_listed(pod) is None for pod in pods):
            await self.list()

    async def find(self, pod: PodReference) -> Pod | None:
        """Check that a listed unit still runs, by its invocation symlink if that is conclusive."""
        if not self._is_selected(pod):
            return None
        if (listed := self._get_listed(pod)) is None:
            raise NotFoundError("only a listing shows whether the unit is a workload")
        if not (listed.protected or pod.name.endswith(".slice")):
            link = self._locate_link(pod.name)
            with suppress(OSError):
                if instance_uid(pod.name, str(await self._run_blocking(link.readlink))) == pod.uid:
                    return listed
        for stop_set in (await self._manager.stop_sets((pod.name,))).found:
            if stop_set.runs and stop_set.uid == pod.uid:
                rules = await self._run_blocking(self._read_stop_rules)
                return build_pod(stop_set, self._settings_for, rules, self._listed)
        return None

    async def was_oom_killed(self, pod: PodReference) -> bool:
        """Return whether an OOM kill has ended this invocation, as `stop` or systemd found."""
        if pod.uid in self._oom_killed:
            return True
        return self._is_selected(pod) and any(
            unit.result == "oom-kill" and not unit.runs and StopSet(unit=unit).uid == pod.uid
            for unit in await self._manager.show((pod.name,))
        )

    async def watch(self) -> AsyncIterator[Change]:
        """Yield changes whenever a unit starts or stops.

        Yields nothing without systemd's invocation symlinks; periodic sampling then finds changes.
        """
        self._monitor = self._monitor or self._open_monitor()
        previous = await self._read_invocations() or {}
        while not self._closed.is_set():
            seconds = WATCH_SECONDS if self._monitor is None else LISTING_CACHE_SECONDS
            await wait_for_change(self._monitor, self._wake_watcher, seconds)
            current = await self._read_invocations() or {}
            for name, _ in sorted(previous.items() - current.items()):
                if self._selection.may_cover(name):
                    yield Change(kind=ChangeKind.ENDED, runtime_id=name)
            for name, _ in sorted(current.items() - previous.items()):
                if self._selection.may_cover(name):
                    yield Change(kind=ChangeKind.STARTED, runtime_id=name)
            previous = current

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Run `systemctl stop`, then send SIGKILL to any process that outlasts the grace period."""
        if not self._is_selected(pod):
            return StopOutcome(result=StopResult.NOT_FOUND)

        async def check(stop_set: StopSet) -> StopOutcome | None:
            return await self._prepare_stop(pod, stop_set)

        outcome = StopOutcome(result=StopResult.NOT_FOUND)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._abandon_after_oom_kill, pod, tasks.cancel_scope)
            outcome = await self._manager.stop(pod.name, grace_seconds, check)
            tasks.cancel_scope.cancel()
        if outcome.result is not StopResult.GONE:  # an exit shows in the invocation symlinks
            self._cached = None
        return outcome

    async def _abandon_after_oom_kill(self, pod: PodReference, stop: anyio.CancelScope) -> None:
        """Record an OOM kill that overtakes a stop, and cancel the stop if it has not begun.

        Once `systemctl stop` is running, only its result shows whether the unit is left stopped.
        """
        if (cgroup := self._memory_cgroups.get(pod.uid)) is None:
            return
        link, is_stopping = (
            self._locate_link(pod.name),
            partial(self._manager.is_stopping, pod.name),
        )
        with suppress(EvictdError):
            await wait_for_oom_kill(link, Path(cgroup), is_stopping, self._run_blocking)
            store_recent(self._oom_killed, pod.uid, None, OOM_KILLED_MAX)
            if not is_stopping():
                stop.cancel()

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        """Start the unit and the units that were stopped with it."""
        if namespace != NAMESPACE or not self._selection.covers(name) or runtime_id != name:
            return StartOutcome(
                result=StartResult.NOT_FOUND,
                why="the unit is not listed in sources.runtimes.systemd",
            )
        self._cached = None
        if not name.endswith(".slice"):
            return await self._dependents.start_unit(name)
        try:
            return await self._dependents.start_slice(name)
        except EvictdError as error:
            return StartOutcome(result=StartResult.FAILED, why=str(error))

    async def exists(self, namespace: str, name: str, runtime_id: str) -> bool | None:
        """Return whether systemd still knows a stopped unit, or None if that is unknown."""
        if namespace != NAMESPACE or not self._selection.covers(name) or runtime_id != name:
            return None
        try:
            units = await self._manager.show([name])
        except EvictdError:
            return None
        return any(unit.load_state != "not-found" for unit in units)

    async def read_exit(self, namespace: str, name: str, runtime_id: str) -> ExitStatus | None:
        """Return what has become of a unit, or None if that is unknown."""
        if namespace != NAMESPACE or not self._selection.covers(name) or runtime_id != name:
            return None
        return await read_unit_exit(self._manager, name)

    async def close(self) -> None:
        """Stop watching for changes."""
        self._closed.set()
        await cancel_and_wait(self._refresh)
        self._wake_watcher.set()
        if self._monitor is not None:
            self._monitor.close()
            self._monitor = None

    def _is_selected(self, pod: PodReference) -> bool:
        return pod.namespace == NAMESPACE and self._selection.covers(pod.name)

    def _locate_link(self, name: str) -> Path:
        return self._paths.run / "systemd" / "units" / f"{INVOCATION_PREFIX}{name}"

    def _get_listed(self, pod: PodReference) -> Pod | None:
        listed = self._listed.get(pod.name)
        return listed if listed is not None and listed.uid == pod.uid else None

    def _open_monitor(self) -> ChangeMonitor | None:
        monitor = None
        try:
            monitor = ChangeMonitor()
            monitor.watch_directory("units", self._paths.run / "systemd" / "units")
        except OSError:
            if monitor is not None:
                monitor.close()
            return None
        return monitor

    async def _read_invocations(self) -> dict[str, str] | None:
        read = partial(read_invocation_ids, self._paths.run)
        async with self._invocations_lock:
            if self._monitor is None:
                return await self._run_blocking(read)
            if self._monitor.take_changes() != set():  # None, for lost events, counts as a change.
                self._invocations = None
                self._wake_watcher.set()
            if self._invocations is None:
                self._invocations = await self._run_blocking(read)
            return self._invocations

    def _build_listing(self, listed: StopSets) -> Listing:
        """Convert units to workloads. Blocks on file reads."""
        hierarchies = mounts.locate(self._paths.cgroup)
        rules = self._read_stop_rules()
        running = [
            stop_set
            for stop_set in sorted(listed.outermost, key=lambda entry: entry.unit.id)
            if stop_set.runs and not protected_units.is_container(stop_set.unit.id)
        ]
        exclusions = {
            stop_set.unit.id: self._check_exclusion(stop_set.unit, hierarchies)
            for stop_set in running
        }
        included = [stop_set for stop_set in running if exclusions[stop_set.unit.id] is None]
        names = {stop_set.unit.id for stop_set in included}
        workloads = tuple(
            Workload(
                pod=build_pod(stop_set, self._settings_for, rules, names),
                paths=_find_workload_paths(stop_set.unit, hierarchies),
            )
            for stop_set in included
        )
        problems = (
            *(
                (f"Only {UNITS_MAX} units are watched, but sources.runtimes.systemd covers more",)
                if listed.cut
                else ()
            ),
            *(problem for problem in exclusions.values() if problem is not None),
            *_report_protected(workloads),
        )
        return Listing(workloads=workloads, complete=not listed.cut, problems=problems)

    def _check_exclusion(self, unit: Unit, hierarchies: mounts.Hierarchies) -> str | None:
        """Return why a running unit is not a workload (invalid name or container), or None."""
        if (problem := check_topic_name(unit)) is not None:
            return problem
        if not self._engine_listed or unit.is_slice or not unit.control_group:
            return None
        for directory in processes.find_cgroup(hierarchies, unit.control_group).directories:
            if (owner := owners.find_nested_owner(directory, systemd_booted=False)) is not None:
                return f"{unit.id} is watched as a container of {owner}, not as a systemd unit"
        return None

    def _read_stop_rules(self) -> StopRules:
        paths = {*parse_cgroups(mounts.try_read_text(self._paths.own_process / "cgroup")).values()}
        return StopRules(
            covers=self._selection.covers,
            own_groups=frozenset(paths - {"/"}),
            own_units=self._own_units,
        )

    async def _prepare_stop(self, pod: PodReference, stop_set: StopSet) -> StopOutcome | None:
        """Check that the unit is unprotected and not restarted, and save its dependents.

        Returns None if the stop may proceed, or else the result to report.
        """
        if not stop_set.runs:
            return StopOutcome(result=StopResult.NOT_FOUND)
        if stop_set.uid != pod.uid:
            return StopOutcome(result=StopResult.OTHER_UID)
        rules = await self._run_blocking(self._read_stop_rules)
        current = build_pod(stop_set, self._settings_for, rules, ())
        if is_stop_forbidden(current):
            reason = current.annotations.get(PROTECTED_ANNOTATION)
            why = "the unit is protected" + (f": {reason}" if reason else "")
            return StopOutcome(result=StopResult.REFUSED, why=why)
        await self._dependents.record(stop_set)
        return None


def _find_workload_paths(unit: Unit, hierarchies: mounts.Hierarchies) -> WorkloadPaths:
    path = unit.control_group
    group = processes.find_cgroup(hierarchies, path) if path else processes.Cgroup(path=path)
    return processes.build_workload_paths(group, unit.main_process_id)


def _report_protected(workloads: Iterable[Workload]) -> tuple[str, ...]:
    """Return a message naming the selected units that are always protected, if there are any."""
    reasons = [
        f"{workload.pod.name} ({why})"
        for workload in workloads
        if (why := workload.pod.annotations.get(PROTECTED_ANNOTATION)) is not None
    ]
    if not reasons:
        return ()
    listed = abbreviate(reasons, NAMED_MAX)
    return (f"Some configured systemd units are watched, but never stopped: {listed}",)
