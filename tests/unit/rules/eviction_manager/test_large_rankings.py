"""A node with more workloads than a Decision lists."""

from uuid import UUID

import pytest
from tests.unit.workers.evaluator.harness import GI, MEMORY, START, make_threshold

from evictd.core.compiled_config import HOST, Rules
from evictd.core.time import Now
from evictd.rules.eviction_manager.decision import ROWS_MAX
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, ObservationUpdate
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.state import EvictorState
from evictd.workers.evaluator.step import evaluate
from evictd.workers.evictor.step import decide
from evictd_schemas import MemoryStatistics, Observation, Pod, PodStatistics, SignalReading
from evictd_schemas.values.decision import Candidates, Mode


@pytest.mark.parametrize("position", [0, ROWS_MAX - 1, ROWS_MAX])
def test_victim_is_explained_at_any_position(position: int) -> None:
    thresholds = (make_threshold(MEMORY, 2),)
    rules = Rules(
        node="edge",
        profile=HOST,
        mode=Mode.DRY_RUN,
        candidates=Candidates.ALL,
        thresholds=thresholds,
    )
    stats = PodStatistics(memory=MemoryStatistics(working_set_bytes=2 * GI))
    pods = tuple(
        Pod(
            namespace="shop",
            name=f"w{n}",
            uid=str(UUID(int=n)),
            priority=n,
            protected=n < position,
            stats=stats,
        )
        for n in range(ROWS_MAX + 20)
    )
    signals = {MEMORY: SignalReading(available=GI, capacity=256 * GI)}
    observation = Observation(node="edge", time=START, signals=signals, pods=pods)
    now = Now(utc=START, boot_seconds=1)
    evaluated, _ = evaluate(
        rules, EvaluatorState(), ObservationUpdate(observation=observation), now
    )
    update = PressureUpdate(pressure=evaluated.pressure, observation=observation)
    decision = decide(rules, EvictorState(), update, now)[0].decision
    assert f"shop/w{position} uses 2Gi" in decision.reason
    assert decision.ranking_total == len(pods)
    assert all("uses 2Gi" in row.why for row in decision.ranking)
