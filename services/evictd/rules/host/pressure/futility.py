"""Notice when a stop did not help the workload that it was made for, and do not repeat it.

evictd may stop one workload in place of a *cause*, whose growth explains the pressure, or to help a
*starved* workload, which keeps waiting for its pages. That cause or starved workload is the
*beneficiary*. The stop did not help if the beneficiary soon crashed or lost a process, or stayed
starved. Its record then bars further stops for its sake until `EXPIRY_SECONDS` have passed. There
is no beneficiary if the cause itself is evicted, or if the host is simply full, so such evictions
may always be repeated.
"""

from evictd.core import structs
from evictd.core.time import add_seconds
from evictd.core.usage.starvation import CACHE_LOST_FRACTION, measure_starvation, starvation_limit
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.rules.eviction_manager.events import CONSUMERS_MAX
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.host import events
from evictd.rules.host.restore.plans import KILL_SECONDS
from evictd.rules.host.restore.waits import HARMFUL_RUN, HEALTHY_SECONDS
from evictd.rules.host.selection.policy_helpers import find_chosen
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.state.records import EXPIRY_SECONDS, beneficiary_key
from evictd.rules.host.usage.lookup import has_cause_ended
from evictd.rules.host.usage.recording import is_exhausted
from evictd_schemas import Pod
from evictd_schemas.relief import Beneficiary
from evictd_schemas.values.decision import Fate, Mode, Rule


def record_beneficiary(
    context: PassContext, state: EvictorState, choice: VictimChoice, signal: str
) -> EvictorState:
    """Start to watch the workload that an eviction should help, if there is one."""
    shortfall = choice.shortfall
    if context.rules.mode is not Mode.ACT or not shortfall or shortfall.rule == Rule.FULL:
        return state

    # The beneficiary is the starved workload, or else the cause, unless it is evicted itself.
    cause = None if shortfall.starved_pod else shortfall.cause
    target = cause.pod if cause else shortfall.starved_pod
    pod = _list_running(context).get(target.uid) if target else None
    victims = choice.unit
    is_own_process = cause and choice.process
    if pod is None or is_own_process or any(victim.uid == pod.uid for victim in victims):
        return state

    record = state.restores.record_of(beneficiary_key(pod))
    if record.find_futility_end(context.now):  # An earlier request has only become hard.
        return state

    now = context.now.utc
    entry = Beneficiary(
        pod=pod_reference(pod),
        signal=signal,
        victims=(pod_reference(find_chosen(choice) or victims[0]),),
        time=now,
        until=add_seconds(now, HEALTHY_SECONDS),
        cause=cause,
        starved_percent=measure_starvation(pod),
        usage=_measure_with_cache(pod),
    )

    if (earlier := record.beneficiary) and (earlier.pod, earlier.signal) == (entry.pod, signal):
        # A Swarm task is replaced at once and grows again, which must not defer the deadline.
        is_repeat = not cause and entry.victims[0].name in (item.name for item in earlier.victims)
        both = (*earlier.victims, *entry.victims)[-CONSUMERS_MAX:]
        entry = structs.replace(
            earlier if is_repeat else entry, victims=both, is_short=earlier.is_short
        )

    restores = state.restores.with_parts(beneficiary_key(pod), beneficiary=entry)
    return structs.replace(state, restores=restores)


def check_beneficiaries(context: PassContext, state: EvictorState) -> Step:
    """Report each stop that did not help, and forget the entries that have helped or expired."""
    restores = state.restores
    effects = []
    now = context.now.utc
    for key, record in restores.records.items():
        if (entry := record.beneficiary) is None or not context.update.observation.pods_complete:
            continue

        if entry.outcome == Fate.PENDING:
            if fate := _find_fate(context, state, key, entry):
                entry = structs.replace(entry, outcome=fate, until=add_seconds(now, EXPIRY_SECONDS))
                effects.append(events.did_not_help(context.rules, entry, context.now))
            else:
                entry = _keep_watching(context, state, entry)

        until = min(entry.until, add_seconds(now, EXPIRY_SECONDS))  # The clock can be set back.
        kept = structs.replace(entry, until=until) if now < until else None
        restores = restores.with_parts(key, beneficiary=kept)
    return structs.replace(state, restores=restores), tuple(effects)


def _find_fate(
    context: PassContext, state: EvictorState, key: str, entry: Beneficiary
) -> Fate | None:
    """Return the evidence that a stop did not help, or None if there is none so far."""
    observation = context.update.observation
    running = _list_running(context)
    if all(victim.uid in running for victim in entry.victims):
        return None

    kills = (kill for kill in observation.oom_kills if entry.time <= kill.time <= entry.until)
    if any(kill.pod and kill.pod.uid == entry.pod.uid for kill in kills):
        return Fate.KILLED

    # For a starved workload, the stop has helped if it has clearly reduced the starvation.
    pod = running.get(entry.pod.uid)
    if entry.cause is None:
        limit = starvation_limit(context.update.pressure.thresholds)
        is_starved = pod and measure_starvation(pod) > max(limit, entry.starved_percent - limit)
        return Fate.STARVED if is_starved and not _has_time(context, entry) else None

    # A cause must have exited or lost its growth in time.
    if context.now.utc > entry.until or not has_cause_ended(state, entry.signal, entry.cause):
        return None

    # Without a counter of kills, assume one if that happened while the host was exhausted.
    if entry.is_short and not observation.counts_oom_kills:
        return Fate.KILLED if pod else Fate.ENDED

    is_evicted = any(relief.pod.uid == entry.pod.uid for relief in state.victims.reliefs)
    # A finished job, a restart and a deployment say nothing against the stop. Nor does the exit of
    # a plain cgroup or a host process, whose reason is not visible.
    has_crashed = any(p.follows_crash and beneficiary_key(p) == key for p in context.active_pods)
    return Fate.ENDED if pod is None and (is_evicted or has_crashed) else None


def _has_time(context: PassContext, entry: Beneficiary) -> bool:
    """Return whether a starved workload may yet recover. Refilling its cache takes longer."""
    pod = _list_running(context).get(entry.pod.uid)
    is_refilling = pod and _measure_with_cache(pod) > entry.usage * (1 + CACHE_LOST_FRACTION)
    due = entry.until if is_refilling else add_seconds(entry.time, HARMFUL_RUN.first_seconds)
    return pod is not None and context.now.utc < due


def _keep_watching(context: PassContext, state: EvictorState, entry: Beneficiary) -> Beneficiary:
    """Let the entry expire early once the stop can no longer turn out to be futile."""
    thresholds = context.update.pressure.thresholds
    until = entry.until
    if entry.cause is None:
        stops = state.restores.record_of(qualified_name(entry.victims[-1])).stops
        is_back = stops and stops.published.is_restored and stops.published.pod == entry.victims[-1]
        if is_back or not _has_time(context, entry):
            until = context.now.utc
    elif has_cause_ended(state, entry.signal, entry.cause):  # A kill is reported with a delay.
        until = min(until, add_seconds(context.now.utc, KILL_SECONDS))
    return structs.replace(entry, until=until, is_short=is_exhausted(thresholds, entry.signal))


def _list_running(context: PassContext) -> dict[str, Pod]:
    return {pod.uid: pod for pod in (*context.active_pods, *context.host_processes)}


def _measure_with_cache(pod: Pod) -> float:
    return (pod.stats and pod.stats.memory and pod.stats.memory.usage_bytes) or 0
