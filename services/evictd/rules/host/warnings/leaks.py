"""Warn of a workload or host process whose growth is on course to exhaust the host or its limit.

A warning never stops anything. It lasts until the instance ends, or its growth settles or is freed.

*Growth* is usage above a workload's usual peak, and is *settled* if it came quickly and then fitted
for long. The *evidence* for a leak is the growth that is not settled, recent or a single step. It
is compared with the *headroom*, which is what the workload can still take.
"""

from collections.abc import Iterator, Sequence
from functools import cache

from msgspec import Struct

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.signals.quantities import MIB
from evictd.core.time import Now, add_seconds
from evictd.core.usage.baseline import WINDOW_SECONDS
from evictd.core.usage.history import DAY_SECONDS
from evictd.core.workload_rules.restart_level import has_restart_level
from evictd.core.workloads.host_processes import process_pods, process_uids
from evictd.core.workloads.identity import group_by_service
from evictd.core.workloads.kinds import is_build
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import MEMORY, huge_pages_bytes, is_active, pod_reference
from evictd.rules.eviction_manager.inputs import PressureUpdate, is_hard_threshold
from evictd.rules.host import events
from evictd.rules.host.attribution.causes import NOTABLE_FRACTION, reserve_of
from evictd.rules.host.attribution.growth import SETTLED_FRACTION, Growth, Measurement
from evictd.rules.host.attribution.samples import SIMILAR_FRACTION
from evictd.rules.host.attribution.tracking import TRACKED_SIGNALS
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.usage.lookup import attribute, find_measurement
from evictd_schemas import Pod
from evictd_schemas.relief import SuspectedLeak
from evictd_schemas.values.decision import ReliefState
from evictd_schemas.values.observation import Kind, RestorePolicy

CHECK_SECONDS = 60.0
EVIDENCE_SECONDS = 1_800.0
"""More recent growth does not count, because it is more often a warm-up than a leak."""
NOTICE_SECONDS_MAX = 2 * DAY_SECONDS
"""Slower growth is more often drift. A leak in a few steps can pause for over a day."""
LEAKS_MAX = 100
SUGGESTED_PERCENT = 80


type Leaks = dict[tuple[str, str], SuspectedLeak]
"""Suspected leaks by UID and signal."""


class _Headroom(Struct, frozen=True):
    """How much more a consumer can use before a hard threshold or, if set, its own `limit`."""

    pod: Pod
    signal: str
    measurement: Measurement
    amount: int
    reserve: int
    limit: int | None = None


def check_for_leaks(rules: Rules, state: EvictorState, update: PressureUpdate, now: Now) -> Step:
    """Update the suspected leaks, and emit `LeakSuspected` for each new one.

    An instance is reported at most once a day, because a brief drop in its usage can end the
    suspicion. The history is searched once a minute, and not under pressure, where it could delay
    an eviction.
    """
    state = _drop_exited(state, update)
    if not _is_check_due(state, update, now):
        return state, ()

    known = {(leak.pod.uid, leak.signal): leak for leak in state.leaks.suspected}
    leaks = dict(list(_find_leaks(rules, state, update, known, now).items())[:LEAKS_MAX])

    reports = {
        key: seconds
        for key, seconds in state.leaks.reported_boot_seconds.items()
        if now.boot_seconds - seconds < DAY_SECONDS
    }
    new = {key: leak for key, leak in leaks.items() if key not in known and key not in reports}
    reports |= dict.fromkeys(new, now.boot_seconds)

    state = state.with_leaks(
        suspected=tuple(leaks.values()),
        reported_boot_seconds=keep_newest(reports, LEAKS_MAX),
        next_check_boot_seconds=now.boot_seconds + CHECK_SECONDS,
    )
    effects = (
        events.leak_suspected(rules, leak, now, advice=_advise(leak, update))
        for leak in new.values()
    )
    return state, tuple(effects)


def _is_check_due(state: EvictorState, update: PressureUpdate, now: Now) -> bool:
    if not state.usage.growth or now.boot_seconds < state.leaks.next_check_boot_seconds:
        return False
    if any(item.due and item.signal in state.usage.samples for item in update.pressure.thresholds):
        return False

    # While a victim is releasing its memory, the headroom is about to grow.
    unfinished = (ReliefState.STOPPING, ReliefState.RELEASING)
    return not any(item.state in unfinished for item in state.victims.reliefs)


def _find_leaks(
    rules: Rules, state: EvictorState, update: PressureUpdate, known: Leaks, now: Now
) -> Leaks:
    """Return the `known` leaks that have not ended, brought up to date, and then the new ones."""
    processes = process_pods(update.observation)

    @cache
    def find_cause_uids(signal: str, reserve: int) -> set[str]:
        pods = update.observation.pods or ()
        found = attribute(rules, state, signal, pods=pods, processes=processes, reserve=reserve)
        # One warning stands for a service, whichever replica is the heaviest by now.
        warned = {
            uid for uid, kind in (*known, *state.leaks.reported_boot_seconds) if kind == signal
        }
        return {
            cause.uid
            for cause in found
            if warned.isdisjoint({item.uid for item in cause.replicas} - {cause.uid})
        }

    leaks = dict(known)
    for headroom in _list_headroom(state, update, processes):
        uid = headroom.pod.uid
        signal = headroom.signal
        key = (uid, signal)

        # A consumer this small cannot have grown enough, so its history need not be read.
        usage = state.usage.samples[signal].usage_by(uid) or 0
        if key not in known and usage < headroom.amount / 2:
            continue

        growth = headroom.measurement.growth_of(qualified_name(headroom.pod))
        if growth is not None and (whole := _find_suspect_growth(headroom, growth)):
            # The host's headroom may be going to another consumer, which is then the one to name.
            # Only the end of a long rise is above its baseline, so less of it is notable.
            reserve = round(headroom.reserve * growth.amount / whole.amount)
            if key in known or headroom.limit or uid in find_cause_uids(signal, reserve):
                leaks[key] = _describe(headroom, growth, whole, now)
        elif key in known and _has_ended(growth, known[key]):
            del leaks[key]
    return leaks


def _advise(leak: SuspectedLeak, update: PressureUpdate) -> str:
    """Suggest `restartAbove` for a workload's memory leak, if the setting would take effect."""
    pod = next((pod for pod in update.observation.pods or () if pod.uid == leak.pod.uid), None)
    if pod is None or is_build(pod) or leak.signal != MEMORY_AVAILABLE:
        return ""
    if has_restart_level(pod):
        return f"its restartAbove is {pod.restart_above}"

    is_ample = leak.limit is not None and leak.usage < leak.limit * SUGGESTED_PERCENT / 100
    value = f"{SUGGESTED_PERCENT}%" if is_ample else _round_down(leak.usage)
    if not has_restart_level(structs.replace(pod, restart_above=value)):
        return ""

    if pod.kind == Kind.SWARM_TASK:
        verb = "have Swarm replace"
    elif pod.restore == RestorePolicy.NEVER:
        verb = "stop"
    else:
        verb = "restart"
    return f"to {verb} it in time, set restartAbove: {value}"


def _round_down(size: int) -> str:
    """Return a size with two significant digits, as an operator would write it."""
    mebibytes = max(1, size // MIB)
    amount, unit = (mebibytes // 1024, "Gi") if mebibytes >= 10 * 1024 else (mebibytes, "Mi")
    precision = 10 ** max(0, len(str(amount)) - 2)
    return f"{amount - amount % precision}{unit}"


def _drop_exited(state: EvictorState, update: PressureUpdate) -> EvictorState:
    """Forget the leaks of instances that are no longer running."""
    if not state.leaks.suspected or not update.observation.pods_complete:
        return state
    running = {pod.uid for pod in update.observation.pods or () if is_active(pod)}
    running |= process_uids(update.observation)
    leaks = tuple(leak for leak in state.leaks.suspected if leak.pod.uid in running)
    return state.with_leaks(suspected=leaks)


def _list_headroom(
    state: EvictorState, update: PressureUpdate, processes: Sequence[Pod]
) -> Iterator[_Headroom]:
    """Yield the memory and PID headroom of each measured workload and host process."""
    hard = list(filter(is_hard_threshold, update.pressure.thresholds))
    for signal in filter(state.usage.growth.__contains__, TRACKED_SIGNALS):
        sample = state.usage.samples[signal]
        reserved = max((item.quantity or 0 for item in hard if item.signal == signal), default=0)
        free = sample.free - reserved
        reserve = reserve_of(reserved, sample.capacity)
        shares = _divide_among_replicas(state, signal, update.observation.pods or ())

        for pod in (*(update.observation.pods or ()), *processes):
            usage = sample.usage_by(pod.uid)
            measurement = find_measurement(state, signal, pod)
            if usage is None or measurement is None:
                continue

            limit = int(pod.limits.get(MEMORY, 0)) if signal == MEMORY_AVAILABLE else 0
            share = int(free * shares.get(pod.uid, 1))
            below_limit = limit - usage - huge_pages_bytes(pod)
            if limit and below_limit < share:
                yield _Headroom(pod, signal, measurement, below_limit, reserve, limit)
            else:
                yield _Headroom(pod, signal, measurement, share, reserve)


def _divide_among_replicas(
    state: EvictorState, signal: str, pods: Sequence[Pod]
) -> dict[str, float]:
    """Return, by UID, a replica's fraction of its service's growth, and so of the headroom."""
    shares: dict[str, float] = {}
    for replicas in group_by_service(pods).values():
        amounts = {
            pod.uid: growth.amount
            for pod in (replicas if len(replicas) > 1 else ())
            if (measurement := find_measurement(state, signal, pod))
            if (growth := measurement.growth_of(qualified_name(pod)))
        }
        total = sum(amounts.values())
        shares |= {uid: amount / total for uid, amount in amounts.items()}
    return shares


def _find_suspect_growth(headroom: _Headroom, growth: Growth) -> Growth | None:
    """Return the growth to report, if it rivals the headroom. An even leak does so halfway.

    Growth that is slight for the workload counts only as the end of a longer rise that is not.
    """
    evidence = _measure_evidence(growth)
    seconds = growth.seconds * headroom.amount / growth.amount
    if evidence < headroom.amount * (1 - SETTLED_FRACTION) or not 0 < seconds <= NOTICE_SECONDS_MAX:
        return None

    least = growth.levels[-1] * (1 - SIMILAR_FRACTION)
    if evidence >= least:
        return growth
    drift = headroom.measurement.timeline_of(qualified_name(headroom.pod)).measure_drift()
    is_long = drift is not None and drift.seconds > WINDOW_SECONDS
    return drift if drift and is_long and _measure_evidence(drift) >= least else None


def _measure_evidence(growth: Growth) -> float:
    """Return the growth that is not settled, recent or a single step."""
    recent = growth.rise_within(EVIDENCE_SECONDS)
    return min(growth.unsettled - recent, growth.amount - growth.largest_step)


def _describe(headroom: _Headroom, growth: Growth, whole: Growth, now: Now) -> SuspectedLeak:
    seconds = growth.seconds
    return SuspectedLeak(
        pod=pod_reference(headroom.pod),
        signal=headroom.signal,
        before=round(whole.levels[0]),
        usage=round(growth.levels[-1]),
        seconds=round(whole.seconds),
        expected_time=add_seconds(now.utc, round(seconds * headroom.amount / growth.amount)),
        limit=headroom.limit,
    )


def _has_ended(growth: Growth | None, leak: SuspectedLeak) -> bool:
    """Return whether most of the reported growth has settled or was freed."""
    above_baseline = (leak.usage - leak.before) * WINDOW_SECONDS / max(WINDOW_SECONDS, leak.seconds)
    return growth is None or growth.unsettled < above_baseline * NOTABLE_FRACTION
