"""Offer the evictor's state with the flat fields that were released as `Plan`.

It is a struct of its own, so that `Plan(own=...)` and `structs.replace(plan, own=...)` work.
"""

from collections.abc import Callable, Mapping
from operator import attrgetter
from typing import Any

from msgspec import Struct, defstruct, field, structs

from evictd.evictor import step
from evictd.host.state import EvictorState
from evictd.host.state.records import RecentStops, WorkloadEvictions
from evictd.host.state.restores import RestoreState, StoppedWorkload
from evictd_schemas import StopHistory

PATHS = {
    "judged": "last_pass.statistics_times",
    "handled": "last_pass.pressure_key",
    "layout": "last_pass.layout",
    "observed": "last_pass.observed",
    "told_to_act": "last_pass.is_configured_to_act",
    "exhausted": "breaches.no_victim_boot_seconds",
    "announced": "breaches.announced",
    "clear_since": "breaches.clear_since",
    "warned": "breaches.postponed_until_boot_seconds",
    "writing": "disk.growth_tracker",
    "losses": "disk.declines",
    "relieved": "disk.stopped_writers",
    "reclaiming": "reclaims.pending",
    "reclaimed": "reclaims.outcomes",
    "fruitless": "reclaims.attempts",
    "own": "evictions.requests",
    "spent": "evictions.finished_request_uids",
    "leaving": "evictions.target_uids",
    "following": "victims.follower_queues",
    "failed": "evictions.failures",
    "victims": "victims.recent",
    "gone": "evictions.last_victim_exit",
    "wishes": "commands.received",
    "answers": "commands.statuses",
    "returns": "restores",
    "decision": "decision",
}
"""Each released field with its path in `EvictorState`. Do not add to these."""


type History = Mapping[str, WorkloadEvictions]


class Returns(RestoreState, frozen=True, kw_only=True):
    """The state of restores, with the stop counts of its records as a separate map."""

    falls: dict[str, RecentStops] = field(default_factory=dict)

    def with_fall(self, name: str, absent: StoppedWorkload, falls: RecentStops) -> Any:
        record = structs.replace(self.record_of(name), stops=falls)
        restores = self.with_stopped(name, absent).with_record(name, record)
        return structs.replace(restores, falls={**self.falls, name: falls})

    def history_of(self, name: str) -> StopHistory:
        return self.falls[name].published


class _Methods(Struct, frozen=True, kw_only=True):
    history: History = {}
    later: Any = EvictorState()
    """Carries the state that was added after the release. Its content is not an interface."""

    def request(self, topic: str) -> Any:
        return _to_state(self).request(topic)

    def hold(self, pod: Any, *, hard: bool, now: Any) -> Any:
        return _to_state(self).hold(pod, hard=hard, now=now)

    def with_holds(self, holds: Any) -> Any:
        return _to_plan(_to_state(self).with_holds(holds))

    def with_request(self, request: Any) -> Any:
        return _to_plan(_to_state(self).with_request(request))

    def without_request(self, topic: str) -> Any:
        return _to_plan(_to_state(self).without_request(topic))

    def with_published_growth(self, decision: Any) -> Any:
        return _to_plan(_to_state(self).with_published_growth(decision))

    as_told = with_published_growth


def _default_of(path: str) -> Callable[[], Any]:
    return Returns if path == "restores" else lambda: attrgetter(path)(EvictorState())


Plan = defstruct(
    "Plan",
    [(name, Any, field(default_factory=_default_of(path))) for name, path in PATHS.items()],
    bases=(_Methods,),
    module=__name__,
    kw_only=True,
)


def decide(rules: Any, plan: Any, given: Any, now: Any) -> tuple[Any, Any]:
    """Apply one input to a `Plan`, and return the new one with the effects."""
    state, effects = step.decide(rules, _to_state(plan), given, now)
    return _to_plan(state), effects


def _to_plan(state: EvictorState) -> Any:
    records = state.restores.records.items()
    falls = {key: record.stops for key, record in records if record.stops}
    history = {key: record.evictions for key, record in records if record.evictions}
    state = structs.replace(state, restores=Returns(**structs.asdict(state.restores), falls=falls))
    fields = {name: attrgetter(path)(state) for name, path in PATHS.items()}
    return Plan(history=history, later=state, **fields)


def _to_restores(plan: Any) -> RestoreState:
    fields = structs.asdict(plan.returns)
    falls = fields.pop("falls")
    fields["records"] = {
        key: structs.replace(
            plan.returns.record_of(key), stops=falls.get(key), evictions=plan.history.get(key)
        )
        for key in (*fields["records"], *falls, *plan.history)
    }
    return RestoreState(**fields)


def _to_state(plan: Any) -> EvictorState:
    state: EvictorState = plan.later
    for name, path in PATHS.items():
        group, _, member = path.partition(".")
        value = getattr(plan, name)
        if member:
            value = structs.replace(getattr(state, group), **{member: value})
        state = structs.replace(state, **{group: value})
    return structs.replace(state, restores=_to_restores(plan))
