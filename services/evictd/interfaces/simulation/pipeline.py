"""Connect the evaluator to the evictor without a bus."""

from collections.abc import Callable

import msgspec

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Publish, Tick
from evictd.core.time import Now
from evictd.interfaces.simulation.clock import EPOCH
from evictd.messages.observations import merge_observation, sequence_of
from evictd.rules.eviction_manager.evaluation.state import (
    EvaluatorInput,
    EvaluatorState,
    ObservationUpdate,
    ReclaimUpdate,
)
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.state import EvictorState
from evictd.workers.evaluator.step import evaluate
from evictd.workers.evictor.inputs import EvictorInput
from evictd.workers.evictor.step import decide
from evictd_schemas import Observation, OrderStatus, Pressure
from evictd_schemas.topics import Role

EffectHandler = Callable[[Role, BusEffect, Now], None]
"""Handles one effect. It may feed input back into the same pipeline before returning."""


class DecisionPipeline:
    """Runs one simulated node's threshold evaluation and eviction decisions without a broker.

    `view` is the merged observation so far, and `pressure` the last published Pressure message.
    """

    def __init__(self, rules: Rules, perform: EffectHandler) -> None:
        self.rules = rules
        self.evaluator_state, self.evictor_state = EvaluatorState(), EvictorState()
        self.view: Observation | None = None
        self.pressure: Pressure | None = None
        self._perform = perform
        self._rev = 0

    def observe(self, observation: Observation, now: Now) -> None:
        """Check a simulated host sample against the thresholds, then decide whether to evict."""
        received = round_trip(observation)
        self.view = merge_observation(self.view, received)
        self.evaluate(ObservationUpdate(observation=received), now)

    def apply_order_status(self, status: OrderStatus, now: Now) -> None:
        """Report the result of a simulated order to the evaluator."""
        self.evaluate(ReclaimUpdate(status=round_trip(status)), now)

    def evaluate(self, update: EvaluatorInput, now: Now) -> None:
        """Feed one input to the evaluator, and pass any pressure update to the evictor."""
        self.evaluator_state, effects = evaluate(self.rules, self.evaluator_state, update, now)
        for effect in effects:
            if isinstance(effect, Publish) and isinstance(effect.message, Pressure):
                self._publish_pressure(effect.topic, effect.message, now)
            else:
                self._perform(Role.EVALUATOR, effect, now)

    def decide(self, update: EvictorInput | Tick, now: Now) -> None:
        """Feed one input to the evictor, and dispatch its effects."""
        self.evictor_state, effects = decide(self.rules, self.evictor_state, update, now)
        for effect in effects:
            self._perform(Role.EVICTOR, effect, now)

    def _publish_pressure(self, topic: str, pressure: Pressure, now: Now) -> None:
        """Publish the node's pressure with the next revision number, then decide whether to evict.

        The decision is skipped if the latest host observation is older than the pressure update.
        """
        self._rev += 1
        self.pressure = round_trip(structs.replace(pressure, epoch=EPOCH, rev=self._rev))
        self._perform(Role.EVALUATOR, Publish(topic=topic, message=self.pressure), now)
        if self.view is not None and sequence_of(self.view) >= self.pressure.sequence:
            self.decide(PressureUpdate(pressure=self.pressure, observation=self.view), now)


def round_trip[M](message: M) -> M:
    """Encode and decode a message as JSON, as sending it over the bus would."""
    return msgspec.json.decode(msgspec.json.encode(message), type=type(message))
