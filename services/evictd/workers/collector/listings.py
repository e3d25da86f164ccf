"""Keep each runtime's list of workloads, and tell exits from gaps in an incomplete list.

A listing is incomplete if the runtime was slow or failed. Its `unread` workloads are those that the
runtime could not inspect in time, which may still run. A probe fetches one runtime's listing in the
background.
"""

from collections.abc import Awaitable, Callable, Sequence

import anyio
from anyio.abc import TaskGroup
from msgspec import Struct

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.errors import PeerError
from evictd.runtimes import Listing, Runtime, Workload
from evictd.system.clock import Clock
from evictd.workers.collector.background_reader import DEADLINE_SECONDS, Probe
from evictd_schemas import Pod

LISTING_WAIT_SECONDS = 1.0
"""How long a runtime may take to list a new workload that could explain a decline in memory."""

ENDED_PHASE = "Succeeded"
"""The phase reported for any exited workload, since listings do not include exit statuses."""
ENDED_RETENTION_SECONDS = 600.0
"""How long an exited workload stays in observations, so that reconnecting readers still see it."""
ENDED_MAX = 200
"""Maximum number of exited workloads reported. Many can exit while a runtime fails for days."""
SLOW_RUNTIME_SECONDS = 30.0
"""An incomplete listing's problems are reported after this long. Pressure slows every engine."""


class Coverage(Struct, frozen=True, kw_only=True):
    """Records how complete each runtime's workload list is.

    This determines whether a workload that is missing from the list can be assumed to have exited.
    """

    complete: bool = False
    """True if every runtime returned a new, complete listing."""
    unread: dict[str, frozenset[tuple[str, str]]] = {}
    """For each runtime with a usable listing, the names of the workloads it could not inspect."""
    requested_seconds: float | None = None
    """The boot time at which the oldest listing was requested; None unless all are complete."""

    def has_ended(self, unlisted: Pod) -> bool:
        """Return whether a workload that its runtime no longer lists has certainly exited."""
        unread = self.unread.get(unlisted.runtime)
        return unread is not None and (unlisted.namespace, unlisted.name) not in unread


class Listings:
    """Caches each runtime's workload list, fetched separately so a hung runtime blocks no other."""

    def __init__(
        self, runtimes: Sequence[Runtime], clock: Clock, on_late_result: Callable[[str], None]
    ) -> None:
        self._runtimes = {runtime.name: runtime for runtime in runtimes}
        self._clock = clock
        self._report_seconds: dict[str, float] = {}
        """For each problem of the latest listings, the boot time from which it is reported."""
        self._probes = {
            runtime.name: Probe(runtime.name, _list_with_timeout(runtime), clock, on_late_result)
            for runtime in runtimes
        }
        # Threads iterate over this while values are replaced, so its keys must never change.
        self._workloads: dict[str, tuple[Workload, ...]] = dict.fromkeys(self._probes, ())

    @property
    def probes(self) -> tuple[Probe[Listing], ...]:
        """The background readers that fetch the workload list, one per runtime."""
        return tuple(self._probes.values())

    @property
    def workloads(self) -> tuple[Workload, ...]:
        """The most recently listed workloads of all runtimes."""
        return tuple(*listed for listed in self._workloads.values())

    @property
    def data_root(self) -> str | None:
        """The host's directory with the container engine's data, once the engine has answered."""
        listings = filter(None, (probe.value for probe in self._probes.values()))
        return next((listing.data_root for listing in listings if listing.data_root), None)

    async def refresh(self, tasks: TaskGroup) -> None:
        """List again, waiting only for runtimes that have not used up `LISTING_WAIT_SECONDS`."""

        async def refresh(probe: Probe[Listing]) -> None:
            with anyio.move_on_after(LISTING_WAIT_SECONDS - probe.waiting_seconds):
                await probe.refresh(tasks)

        async with anyio.create_task_group() as listings:
            for probe in self._probes.values():
                listings.start_soon(refresh, probe)

    def take(self) -> tuple[Coverage, tuple[str, ...]]:
        """Store the newly fetched workload lists; return how complete they are and any warnings."""
        complete = True
        unread: dict[str, frozenset[tuple[str, str]]] = {}
        due: dict[str, float] = {}
        now = self._clock.now().boot_seconds

        for name, probe in self._probes.items():
            listing = probe.value if probe.consume() else None
            complete &= listing is not None and listing.complete
            # A listing proves exits only if it is complete, or names everything that it omits.
            if listing is not None and (listing.complete or listing.unread is not None):
                # The Docker runtime changes its name once it has detected Podman.
                unread[self._runtimes[name].name] = listing.unread or frozenset()

            if probe.value is not None:
                # This includes a listing that arrived while `refresh` waited for a newer one.
                self._workloads[name] = _keep_unread(self._workloads[name], probe.value)
                time = now + (0 if probe.value.complete else SLOW_RUNTIME_SECONDS)
                due |= {text: self._report_seconds.get(text, time) for text in probe.value.problems}

        self._report_seconds = due
        problems = tuple(text for text, time in due.items() if time <= now)
        requested = self._find_request_time()
        return Coverage(complete=complete, unread=unread, requested_seconds=requested), problems

    def _find_request_time(self) -> float | None:
        """Return when the oldest listing was requested, or None unless all are complete."""
        times = []
        for probe in self._probes.values():
            if probe.failure or not (probe.taken and probe.value and probe.value.complete):
                return None
            times.append(probe.taken.boot_seconds)
        return min(times, default=None)


def _keep_unread(known: Sequence[Workload], listing: Listing) -> tuple[Workload, ...]:
    """Return the listed workloads, and the known ones that the runtime could not inspect in time.

    Their cgroups can still be measured. Otherwise their growth would seem to come from the host.
    """
    if not listing.unread:
        return listing.workloads
    missing = listing.unread - {(item.pod.namespace, item.pod.name) for item in listing.workloads}
    kept = (item for item in known if (item.pod.namespace, item.pod.name) in missing)
    return (*listing.workloads, *kept)


def _list_with_timeout(runtime: Runtime) -> Callable[[], Awaitable[Listing]]:
    """Wrap `runtime.list` so that it is cancelled and raises `PeerError` after the deadline."""

    async def read() -> Listing:
        with anyio.move_on_after(DEADLINE_SECONDS):
            return await runtime.list()
        raise PeerError(f"no answer within {DEADLINE_SECONDS:g} s")

    return read


class TerminationTracker:
    """Reports exited workloads explicitly while the workload list is incomplete.

    Readers assume that a workload missing from an incomplete list is still running. Without an
    explicit final phase, it would be evicted repeatedly and never restored for as long as another
    runtime fails.
    """

    def __init__(self) -> None:
        self._listed: dict[str, Pod] = {}
        self._ended: dict[str, tuple[float, Pod]] = {}

    def add_terminated(
        self, pods: tuple[Pod, ...], coverage: Coverage, *, complete: bool, boot_seconds: float
    ) -> tuple[Pod, ...]:
        """Return the sample's pods plus, unless the list is `complete`, the recently exited ones.

        `complete` describes the published list, from which running pods may have been dropped.
        """
        listed = {pod.uid: pod for pod in pods}
        missing = [pod for uid, pod in self._listed.items() if uid not in listed]
        unknown = {pod.uid: pod for pod in missing if not coverage.has_ended(pod)}
        self._listed = {**unknown, **listed}
        if complete:
            self._ended.clear()
            return pods

        self._ended.update(
            (pod.uid, (boot_seconds, structs.replace(pod, phase=ENDED_PHASE, stats=None)))
            for pod in missing
            if coverage.has_ended(pod)
        )
        self._prune(listed, boot_seconds)

        # A workload is listed once: as its running instance, or else as the last one that exited.
        taken = {(pod.namespace, pod.name) for pod in pods}
        ended = {(pod.namespace, pod.name): pod for _, pod in self._ended.values()}
        return (*pods, *(pod for name, pod in ended.items() if name not in taken))

    def _prune(self, listed: dict[str, Pod], boot_seconds: float) -> None:
        kept = {
            uid: (since, pod)
            for uid, (since, pod) in self._ended.items()
            if uid not in listed and boot_seconds - since <= ENDED_RETENTION_SECONDS
        }
        self._ended = keep_newest(kept, ENDED_MAX)
