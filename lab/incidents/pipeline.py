"""Restart the simulated evaluator and evictor, keeping only what the broker and the disk hold."""

from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Publish, Retract, Tick
from evictd.core.time import Now
from evictd.core.usage import history as usage_history
from evictd.interfaces.simulation.pipeline import DecisionPipeline, EffectHandler, round_trip
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState
from evictd.rules.eviction_manager.inputs import RetainedRequest
from evictd.rules.host.state import EvictorState
from evictd.system.storage.snapshot_file import INTERVAL_SECONDS_MIN
from evictd.workers.evictor.inputs import EvictorInput, RecoveredState, SavedUsage, StoppedUpdate
from evictd_schemas import Decision, EvictionRequest
from evictd_schemas.topics import Role
from lab.incidents.notifications import ProblemList, record_problems


class RestartablePipeline(DecisionPipeline):
    """A pipeline that tracks the retained messages, the saved usage history and the problems."""

    def __init__(self, rules: Rules, perform: EffectHandler) -> None:
        super().__init__(rules, self._retain)
        self.problem_lists: list[ProblemList] = []
        self._forward = perform
        self._decision: Decision | None = None
        self._requests: dict[str, RetainedRequest] = {}
        self._stopped: dict[str, StoppedUpdate] = {}
        self._saved: usage_history.UsageHistories = {}
        self._save_at = 0.0

    def decide(self, update: EvictorInput | Tick, now: Now) -> None:
        if now.boot_seconds >= self._save_at:
            self._saved = self.evictor_state.usage.histories
            self._save_at = now.boot_seconds + INTERVAL_SECONDS_MIN
        if isinstance(update, StoppedUpdate):
            self._stopped[update.name] = update
        super().decide(update, now)
        record_problems(self.problem_lists, self, now.utc)

    def restart(self, now: Now, *, is_crash: bool) -> None:
        """Start both workers afresh. After a crash, the history is the one saved periodically."""
        if not is_crash or now.boot_seconds >= self._save_at:
            self._saved = self.evictor_state.usage.histories
        self._save_at = now.boot_seconds + INTERVAL_SECONDS_MIN
        self.evaluator_state, self.evictor_state = EvaluatorState(), EvictorState()
        decision = None if self._decision is None else round_trip(self._decision)
        saved = usage_history.decode(usage_history.encode(self._saved))
        self.decide(SavedUsage(histories=saved), now)
        self.decide(RecoveredState(decision=decision, requests=(*self._requests.values(),)), now)
        for update in [update for update in self._stopped.values() if update.stopped]:
            self.decide(update, now)

    def _retain(self, role: Role, effect: BusEffect, now: Now) -> None:
        match effect:
            case Publish(message=Decision() as decision):
                self._decision = decision
            case Publish(topic=topic, message=EvictionRequest() as request):
                self._requests[topic] = RetainedRequest(topic=topic, request=request)
            case Retract(topic=topic):
                self._requests.pop(topic, None)
            case _:
                pass
        self._forward(role, effect, now)
