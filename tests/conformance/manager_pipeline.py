"""Drive `eviction_manager` without the host's policy and without the workers."""

import msgspec
from msgspec import structs

from evictd.core.effects import Publish, Tick
from evictd.rules.eviction_manager import manager, reclaim_recheck
from evictd.rules.eviction_manager.evaluation.observations import evaluate_observation, note_reclaim
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState
from evictd.rules.eviction_manager.inputs import (
    OrderStatusUpdate,
    PressureUpdate,
    RequestStatusUpdate,
)
from evictd.rules.eviction_manager.policy import PassPolicy
from evictd.rules.eviction_manager.requests import progress
from evictd.rules.eviction_manager.state import ManagerState
from evictd_schemas import topics
from evictd_schemas.topics import Role

POLICY = PassPolicy()


def round_trip(message):
    return msgspec.json.decode(msgspec.json.encode(message), type=type(message))


class ManagerPipeline:
    """Has the interface of the simulator's `DecisionPipeline`."""

    def __init__(self, rules, perform):
        self.rules = rules
        self.evaluator_state = EvaluatorState()
        self.state = ManagerState()
        self.pressure = None
        self._perform = perform

    def observe(self, observation, now):
        observation = round_trip(observation)
        self.evaluator_state, pressure, _ = evaluate_observation(
            self.rules, self.evaluator_state, observation, now
        )
        if pressure is None:
            return

        self.pressure = round_trip(structs.replace(pressure, rev=pressure.sequence))
        topic = topics.PRESSURE.at(self.rules.node)
        self._perform(Role.EVALUATOR, Publish(topic=topic, message=self.pressure), now)
        self.decide(PressureUpdate(pressure=self.pressure, observation=observation), now)

    def apply_order_status(self, status, _now):
        self.evaluator_state = note_reclaim(self.rules, self.evaluator_state, status)

    def decide(self, update, now):
        self.state, effects = self._step(self.rules, self.state, update, now)
        for effect in effects:
            self._perform(Role.EVICTOR, effect, now)

    def _step(self, rules, state, update, now):
        match update:
            case RequestStatusUpdate():
                return progress.handle_request_status(POLICY, rules, state, update, now)
            case OrderStatusUpdate(status=status):
                return reclaim_recheck.handle_order_status(POLICY, rules, state, status, now)
            case Tick():
                return reclaim_recheck.handle_tick(POLICY, rules, state, now)

        layout = manager.resolve_layout(state, update)
        context, state = manager.begin_pass(rules, state, update, layout, now)
        state = progress.note_gone_targets(POLICY, context, state)
        state, withdrawals = progress.reconcile_requests(context, state)
        state, effects = manager.run_pass(POLICY, context, state)
        return state, (*withdrawals, *effects)
