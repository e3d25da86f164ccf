"""Test harness that runs one node's evaluator and evictor on JSON-encoded messages.

The test plays the controller and advances a simulated clock.
"""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any
from uuid import NAMESPACE_OID, uuid5

import msgspec
from msgspec import structs

from evictd.core.compiled_config import HOST, KUBELET, Rules
from evictd.core.effects import BusEffect, Emit, Publish, Retract, Tick, WakeAt
from evictd.core.signals.quantities import parse_quantity
from evictd.core.signals.thresholds import Amount, Threshold
from evictd.core.time import Now
from evictd.messages.observations import merge_observation
from evictd.rules.eviction_manager.decision import ROWS_MAX
from evictd.rules.eviction_manager.evaluation.state import (
    EvaluatorState,
    ObservationUpdate,
    ReclaimUpdate,
)
from evictd.rules.eviction_manager.inputs import (
    OrderStatusUpdate,
    PressureUpdate,
    RequestStatusUpdate,
    RetainedRequest,
)
from evictd.rules.host.state import EvictorState
from evictd.workers.evaluator.step import evaluate
from evictd.workers.evictor.inputs import EvictorInput, RecoveredState
from evictd.workers.evictor.step import decide
from evictd_schemas import (
    Condition,
    Decision,
    EvictionRequest,
    Layout,
    MemoryStatistics,
    Moment,
    Observation,
    Order,
    OrderStatus,
    Pod,
    PodStatistics,
    Pressure,
    RequestStatus,
    SignalReading,
    StepOutcome,
)
from evictd_schemas.values.decision import Candidates, Mode

START = datetime(2026, 1, 1, tzinfo=UTC)
NODE = "edge"
CAPACITY = "16Gi"


@lru_cache(maxsize=1024)
def amount(text: str) -> int:
    """Parse a quantity such as `1Gi` into a number."""
    if text.isdecimal():  # simulated hosts pass a new one for every workload and sample
        return int(text)
    value = parse_quantity(text).value
    assert value is not None
    return value


def threshold(text: str, *, reclaim: str | None = None) -> Threshold:
    """Parse `memory.available<1Gi`, or `memory.available<2Gi/120` with a 120 s grace period."""
    signal, _, rest = text.partition("<")
    value, _, grace = rest.partition("/")
    return Threshold(
        signal=signal,
        value=Amount(quantity=amount(value), text=value),
        grace_seconds=float(grace or 0),
        minimum_reclaim=None if reclaim is None else Amount(quantity=amount(reclaim), text=reclaim),
    )


HOST_WITHOUT_STARTUP_DELAY = structs.replace(HOST, warns_before_first_act=False)


def rules_of(
    *thresholds: str, kubelet: bool = False, mode: Mode = Mode.ACT, **fields: Any
) -> Rules:
    """Build node rules; by default the host profile in `act` mode with every pod a candidate."""
    return Rules(
        node=NODE,
        mode=mode,
        thresholds=tuple(threshold(rule) for rule in thresholds),
        **{
            "profile": KUBELET if kubelet else HOST_WITHOUT_STARTUP_DELAY,
            "candidates": Candidates.ALL,
            "maximum_pod_grace_seconds": -1,
            "local_storage_capacity_isolation": False,
            **fields,
        },
    )


@lru_cache(maxsize=1024)
def uid_of(name: str) -> str:
    """Derive a deterministic UID from a name."""
    return str(uuid5(NAMESPACE_OID, name))


def pod_of(name: str, *, uses: str | None = "100Mi", asks: str | None = None, **fields: Any) -> Pod:
    """Build a pod with memory usage `uses` (None: no statistics) and memory request `asks`."""
    statistics = None
    if uses is not None:
        statistics = PodStatistics(memory=MemoryStatistics(working_set_bytes=amount(uses)))
    return Pod(
        **{
            "namespace": "shop",
            "name": name,
            "uid": uid_of(name),
            "requests": {} if asks is None else {"memory": amount(asks)},
            "stats": statistics,
            **fields,
        }
    )


class StepResult:
    """The effects of one evictor step, with accessors for assertions."""

    def __init__(self, effects: Sequence[BusEffect]) -> None:
        self.effects = effects

    @property
    def requests(self) -> list[EvictionRequest]:
        return [item for item in self._published() if isinstance(item, EvictionRequest)]

    @property
    def victims(self) -> list[str]:
        """Names of the pods whose eviction was requested."""
        return [
            item.spec.target.pod.name
            for item in self.requests
            if item.spec.target.pod is not None and item.spec.intent == "Eviction"
        ]

    @property
    def withdrawn(self) -> list[str]:
        return [
            item.spec.target.pod.name
            for item in self.requests
            if item.spec.target.pod is not None and item.spec.intent == "Withdrawn"
        ]

    @property
    def orders(self) -> list[Order]:
        return [item for item in self._published() if isinstance(item, Order)]

    @property
    def decision(self) -> Decision | None:
        found = [item for item in self._published() if isinstance(item, Decision)]
        return found[-1] if found else None

    @property
    def action(self) -> str | None:
        return None if self.decision is None else self.decision.action

    @property
    def retracted(self) -> list[str]:
        return [item.topic for item in self.effects if isinstance(item, Retract)]

    @property
    def events(self) -> list[str]:
        return [item.event.data["reason"] for item in self.effects if isinstance(item, Emit)]

    @property
    def event_messages(self) -> list[str]:
        return [item.event.data["message"] for item in self.effects if isinstance(item, Emit)]

    @property
    def event_data(self) -> list[dict[str, Any]]:
        return [item.event.data for item in self.effects if isinstance(item, Emit)]

    @property
    def event_ids(self) -> list[str]:
        return [item.event.id for item in self.effects if isinstance(item, Emit)]

    @property
    def wakes(self) -> list[float]:
        return [item.boot_seconds for item in self.effects if isinstance(item, WakeAt)]

    def verdicts(self) -> dict[str, str]:
        """Return each pod's verdict by name, in ranking order."""
        ranking = () if self.decision is None else self.decision.ranking
        return {row.pod.name: row.verdict for row in ranking}

    def _published(self) -> list[Any]:
        return [item.message for item in self.effects if isinstance(item, Publish)]


class EvictorHarness:
    """A test node with a simulated clock, pods, and the evaluator's and evictor's states."""

    def __init__(self, rules: Rules) -> None:
        self.rules = rules
        self.pods: list[Pod] = []
        self.seconds = 0.0
        self.sequence = 0
        self.rev = 0
        self.evaluator_state, self.state = EvaluatorState(), EvictorState()
        self.view: Observation | None = None
        self.pressure: Pressure | None = None
        self.layout = Layout()
        self.retained: dict[str, EvictionRequest] = {}
        """The evictor's retained requests, by topic."""

    @property
    def now(self) -> Now:
        return Now(boot_seconds=self.seconds, utc=START + timedelta(seconds=self.seconds))

    def pod(self, name: str, **fields: Any) -> Pod:
        """Add a pod to the node."""
        pod = pod_of(name, **fields)
        self.pods.append(pod)
        return pod

    def gone(self, name: str) -> None:
        """Remove a pod from the node."""
        self.pods = [pod for pod in self.pods if pod.name != name]

    def observe(
        self,
        memory: str | None = None,
        *,
        after: float = 10,
        is_retained: bool = False,
        **fields: Any,
    ) -> StepResult:
        """Run an observation through the evaluator and the evictor. `memory` is the free memory."""
        update = self.evaluate(memory, after=after, **fields)
        if update is None:
            return StepResult(())
        return self.deliver(structs.replace(update, is_retained=is_retained))

    def evaluate(
        self,
        memory: str | None = None,
        *,
        after: float = 10,
        signals: dict[str, str] | None = None,
        readings: dict[str, SignalReading] | None = None,
        **fields: Any,
    ) -> PressureUpdate | None:
        """Run an observation through the evaluator only, and return the evictor's input."""
        self.seconds += after
        self.sequence += 1
        available = {"memory.available": memory} if memory is not None else {}
        readings = {
            name: SignalReading(available=amount(text), capacity=amount(CAPACITY))
            for name, text in {**available, **(signals or {})}.items()
        } | (readings or {})
        observation = Observation(
            **{
                "node": NODE,
                "time": self.now.utc,
                "sequence": self.sequence,
                "boot_id": "one",
                "uptime_seconds": self.seconds,
                "layout": self.layout,
                "signals": readings,
                "pods": tuple(self.pods),
                **fields,
            }
        )
        observation = round_trip(observation)
        self.view = merge_observation(self.view, observation)
        update = ObservationUpdate(observation=observation)
        self.evaluator_state, effects = evaluate(self.rules, self.evaluator_state, update, self.now)
        for effect in effects:
            if isinstance(effect, Publish) and isinstance(effect.message, Pressure):
                self.rev += 1
                stamped = structs.replace(effect.message, epoch=1, rev=self.rev)
                self.pressure = round_trip(stamped)
                return PressureUpdate(pressure=self.pressure, observation=self.view)
        return None

    def deliver(self, update: EvictorInput | Tick) -> StepResult:
        """Run one evictor step on an input."""
        self.state, effects = decide(self.rules, self.state, update, self.now)
        for effect in effects:
            if isinstance(effect, Publish) and isinstance(effect.message, EvictionRequest):
                self.retained[effect.topic] = round_trip(effect.message)
            elif isinstance(effect, Retract):
                self.retained.pop(effect.topic, None)
            elif isinstance(effect, Publish) and isinstance(effect.message, Decision):
                stops = [item for item in self.state.restores.records.values() if item.stops]
                assert len(effect.message.stop_histories) == min(len(stops), ROWS_MAX)
        return StepResult(effects)

    def tick(self, *, after: float) -> StepResult:
        """Advance the clock and deliver a timer tick."""
        self.seconds += after
        return self.deliver(Tick())

    def topic_of(self, name: str) -> str:
        """Return the topic of the retained eviction request for a pod."""
        return next(
            topic
            for topic, request in self.retained.items()
            if request.spec.target.pod is not None and request.spec.target.pod.name == name
        )

    def answer(
        self, name: str, kind: str = "TargetEvicted", reason: str = "PodDeleted", **fields: Any
    ) -> StepResult:
        """Deliver the controller's final status for a pod's eviction request."""
        status = RequestStatus(
            uid=fields.get("uid") or uid_of(f"{name} {self.seconds} {self.rev}"),
            generation=1,
            creation_timestamp=self.now.utc,
            final_time=fields.get("final_time"),
            conditions=(Condition(type=kind, status="True", reason=reason),),
        )
        return self.deliver(
            RequestStatusUpdate(topic=self.topic_of(name), status=round_trip(status))
        )

    def finish(
        self,
        order: Order,
        *,
        state: str = "Finished",
        error: str | None = None,
        freed_bytes: int = 0,
    ) -> StepResult:
        """Deliver a reclaim order's final status, with `freed_bytes` freed by its first step."""
        status = OrderStatus(
            order_uid=order.uid,
            state=state,
            steps=tuple(
                StepOutcome(step=step, error=error, freed_bytes=0 if index else freed_bytes)
                for index, step in enumerate(order.steps)
            ),
            finished=Moment(time=self.now.utc, boot_id="one", uptime_seconds=self.seconds),
        )
        self.evaluator_state, _ = evaluate(
            self.rules, self.evaluator_state, ReclaimUpdate(status=status), self.now
        )
        return self.deliver(OrderStatusUpdate(name="reclaim", status=round_trip(status)))

    def restart(self) -> StepResult:
        """Restart the evictor from its retained Decision and requests."""
        decision, self.state = self.state.decision, EvictorState()
        requests = tuple(
            RetainedRequest(topic=topic, request=request)
            for topic, request in self.retained.items()
        )
        return self.deliver(RecoveredState(decision=decision, requests=requests))

    def crash_before_clearing(self, name: str) -> None:
        """Complete an eviction, then restart as if the evictor died before clearing the request.

        The next group member has already been requested, and the final status is delivered again.
        """
        retained = dict(self.retained)
        self.gone(name)
        self.answer(name, uid="one")
        self.observe("8Gi", after=0.1)
        self.retained |= retained
        self.restart()
        self.answer(name, uid="one")


def round_trip[M](message: M) -> M:
    """Encode and decode a message, as sending it over MQTT would."""
    return msgspec.json.decode(msgspec.json.encode(message), type=type(message))
