"""List the *concerns*: lasting problems that only the evictor can see, and that it publishes.

The list is rebuilt from each sample, and only the start of each concern is carried over.
"""

from collections.abc import Iterator

from evictd.core import structs
from evictd.core.text.formatting import format_period
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.pressure.unrelieved import list_unrelieved
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.concerns import continue_concerns
from evictd.rules.host.warnings.coverage import COVERAGE_KINDS, list_coverage_gaps
from evictd.rules.host.warnings.forecast.disk_warnings import list_disk_emergencies
from evictd_schemas.concerns import Concern
from evictd_schemas.values.decision import ConcernKind

LONG_WAIT_SECONDS = 60.0
"""A crash loop is reported once its wait exceeds this, and until a run has lasted as long."""


def update_concerns(context: PassContext, state: EvictorState) -> EvictorState:
    """Rebuild the list. Gaps in the settings are rechecked only on a complete workload list."""
    observation = context.update.observation
    is_complete = observation.pods is not None and observation.pods_complete
    known_gaps = (item for item in state.concerns if item.kind in COVERAGE_KINDS)
    present = (
        *list_unrelieved(context, state),
        *list_disk_emergencies(context, state),
        *_list_crash_loops(context, state),
        *_list_warnings(context, state),
        *(list_coverage_gaps(context, state) if is_complete else known_gaps),
    )
    return structs.replace(state, concerns=continue_concerns(state.concerns, present))


def _list_crash_loops(context: PassContext, state: EvictorState) -> Iterator[Concern]:
    now = context.now.utc
    looping = {item.subject for item in state.concerns if item.kind == ConcernKind.CRASH_LOOP}
    for name, plan in state.restores.plans.items():
        backs_off_again = bool(plan.why) and plan.previous_wait_seconds is not None
        if not backs_off_again or plan.wait_seconds <= LONG_WAIT_SECONDS:
            continue
        has_just_started = (now - (plan.last_down_time or now)).total_seconds() < LONG_WAIT_SECONDS
        if state.restores.plan_of(name) or (name in looping and has_just_started):
            detail = f"each start now waits {format_period(plan.wait_seconds)}, because {plan.why}"
            yield Concern(kind=ConcernKind.CRASH_LOOP, subject=name, since=now, detail=detail)


def _list_warnings(context: PassContext, state: EvictorState) -> Iterator[Concern]:
    """Yield a concern for each warning in the Decision, which would otherwise have no start."""
    warnings = (
        *((ConcernKind.STUCK, x.reported.pod) for x in state.own_limits.values() if x.reported),
        *((ConcernKind.GROWTH, forecast.pod) for forecast in state.forecasts.published),
        *((ConcernKind.GROWTH, leak.pod) for leak in state.leaks.suspected),
    )
    for kind, pod in warnings:
        yield Concern(kind=kind, subject=qualified_name(pod), since=context.now.utc)
