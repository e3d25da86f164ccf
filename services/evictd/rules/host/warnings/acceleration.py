"""Warn when a cause grows clearly faster since a workload yielded to it.

A *cause* is a workload or host process whose growth explains the pressure. A workload *yields* to a
cause if it is stopped in the cause's place. If the stopped workload consumed a queue that the cause
holds, the stop makes the growth worse. But rising traffic looks the same, and starting the workload
again could get the cause killed, so the operator decides.
"""

from evictd.core import structs
from evictd.core.effects import Emit
from evictd.core.workloads.names import qualified_name
from evictd.messages.acceleration_phrases import CAVEAT, compare_rates, suggest_restores
from evictd.rules.eviction_manager.events import CONSUMERS_MAX, build_workload_event
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.attribution.growth import DRIFT_FRACTION
from evictd.rules.host.attribution.trend import INTERVALS, SPACINGS_SECONDS, measure_rate
from evictd.rules.host.restore.orders import STILL_STOPPED_SECONDS
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.usage.lookup import find_cause_measurement
from evictd_schemas import PodReference
from evictd_schemas.events.pressure import GrowthAccelerated

RATE_FACTOR_MIN = 2.0
"""Growth is clearly faster at this multiple of its earlier rate."""


def check_acceleration(context: PassContext, state: EvictorState) -> Step:
    """Emit one `GrowthAccelerated` for each cause, however many workloads have yielded to it."""
    by_cause: dict[PodReference, list[GrowthAccelerated]] = {}
    for name in state.restores.stopped:
        if (data := _find_acceleration(context, state, name)) and data.pod:
            by_cause.setdefault(data.pod, []).append(data)
    if not by_cause:
        return state, ()

    # Dropping the earlier rate keeps a cause from being reported again.
    restores = state.restores
    for name, plan in restores.plans.items():
        if plan.cause_rate and plan.cause_rate.cause.pod in by_cause:
            restores = restores.with_parts(name, plan=structs.replace(plan, cause_rate=None))
    effects = tuple(_report(context, cause, found) for cause, found in by_cause.items())
    return structs.replace(state, restores=restores), effects


def _find_acceleration(
    context: PassContext, state: EvictorState, name: str
) -> GrowthAccelerated | None:
    """Compare the rate before one workload's stop with the slowest of the intervals since."""
    plan = state.restores.plan_of(name)
    workload = state.restores.stopped[name]
    if not (plan and (before := plan.cause_rate) and (pod := before.cause.pod)):
        return None

    signal = workload.stopped.signal or ""
    seconds = context.now.boot_seconds - workload.since_boot_seconds
    spacing = seconds / (INTERVALS + 1)  # The effect of the stop may take one interval to show.
    is_due = spacing >= SPACINGS_SECONDS[0] and seconds <= STILL_STOPPED_SECONDS
    if not is_due or not (measurement := find_cause_measurement(state, signal, before.cause)):
        return None

    history = measurement.history
    cause = qualified_name(pod)
    rate = measure_rate(history, cause, spacing, INTERVALS)
    is_noise = rate * seconds < before.cause.usage * DRIFT_FRACTION
    if is_noise or rate < RATE_FACTOR_MIN * before.per_second:
        return None

    return GrowthAccelerated(
        signal=signal,
        pod=pod,
        victims=(plan.pod,),
        before_per_second=before.per_second,
        after_per_second=max(rate, measure_rate(history, cause, seconds / 2)),
    )


def _report(context: PassContext, cause: PodReference, found: list[GrowthAccelerated]) -> Emit:
    victims = tuple(item.victims[0] for item in found[:CONSUMERS_MAX])
    data = structs.replace(found[0], victims=victims)
    names = map(qualified_name, victims)
    message = (
        f"Since the stop of {' and '.join(names)}, {qualified_name(cause)} gains "
        f"{compare_rates(data)}; {suggest_restores(data)}; {CAVEAT}"
    )
    data = structs.replace(data, message=message)
    return build_workload_event(context.rules, context.now, data, cause, transition=victims[0].uid)
