"""A driver for the built-in responder's state machine, with a sample pod and Eviction."""

from datetime import UTC, datetime, timedelta

from evictd.core.compiled_config import Rules
from evictd.core.effects import Assigned, Publish, StopOutcome, StopResult, Tick
from evictd.core.time import Now
from evictd.workers.responder.policy.state import (
    LookupResult,
    ResponderEffect,
    ResponderInput,
    StopState,
)
from evictd.workers.responder.policy.stop_state_machine import respond
from evictd_schemas import (
    Eviction,
    EvictionSpec,
    EvictionStatus,
    MemoryStatistics,
    Metadata,
    Pod,
    PodStatistics,
    PodTarget,
    ProcessStatistics,
    Reason,
    Report,
    ResponderStatus,
    Target,
    TargetResponder,
)
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
START = datetime(2026, 1, 1, tzinfo=UTC)
ACT = Rules(node="edge-7", mode=Mode.ACT)
POD = Pod(
    namespace="shop",
    name="web",
    uid=UID,
    runtime_id="3fa9",
    termination_grace_period_seconds=30,
    depends_on=("shop/db",),
    group="app",
    restore="never",
    stats=PodStatistics(
        memory=MemoryStatistics(working_set_bytes=512),
        process_stats=ProcessStatistics(process_count=7),
    ),
)
GONE = StopOutcome(result=StopResult.GONE, why="exit code 143")
REPORT_TOPIC = (
    "evictd/v1/edge-7/evictions/shop/web-0d9f6a52/responders/imperative-eviction.k8s.io/evictor"
)


def eviction(
    state: str = "Active", grace: int | None = None, kind: str = "Soft", *, dry_run: bool = False
) -> Eviction:
    """Build an Eviction of shop/web with the built-in responder in the given state."""
    return Eviction(
        metadata=Metadata(namespace="shop", name="web-0d9f6a52", uid="eviction-1"),
        spec=EvictionSpec(target=Target(pod=PodTarget(name="web", uid=UID))),
        status=EvictionStatus(
            observed_generation=1,
            target_responders=(TargetResponder(name=DEFAULT_RESPONDER, priority=100, state=state),),
            responders=(ResponderStatus(name=DEFAULT_RESPONDER, start_time=START),),
            node="edge-7",
            grace_period_seconds=grace,
            reason=Reason(signal="memory.available"),
            type=kind,
            dry_run=dry_run,
        ),
    )


class StepDriver:
    """Feeds inputs to the state machine on a manually advanced clock."""

    def __init__(self, rules: Rules = ACT) -> None:
        self.rules = rules
        self.state = StopState()
        self.seconds = 1000.0

    def __call__(
        self, update: ResponderInput | Tick, after: float = 0.0
    ) -> tuple[ResponderEffect, ...]:
        self.seconds += after
        self.state, effects = respond(self.rules, self.state, update, self.now)
        return effects

    @property
    def now(self) -> Now:
        return Now(boot_seconds=self.seconds, utc=START + timedelta(seconds=self.seconds))


def only(effects: tuple[ResponderEffect, ...], kind: type) -> list[object]:
    """Return the effects of one type."""
    return [effect for effect in effects if isinstance(effect, kind)]


def report(effects: tuple[ResponderEffect, ...]) -> Report:
    """Return the single Report that the effects publish."""
    (published,) = (
        effect.message
        for effect in effects
        if isinstance(effect, Publish) and isinstance(effect.message, Report)
    )
    return published


def begin_stop(
    responder: StepDriver, grace: int | None = None, *, dry_run: bool = False
) -> tuple[ResponderEffect, ...]:
    """Assign the Eviction and complete the lookup, which begins the stop."""
    responder(Assigned(eviction=eviction(grace=grace, dry_run=dry_run)))
    return responder(LookupResult(uid=UID, pod=POD))
