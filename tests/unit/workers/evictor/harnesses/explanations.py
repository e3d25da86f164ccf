"""Rules and snapshots for tests of how a decision is explained."""

from msgspec import structs
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, amount, rules_of

from evictd.core.compiled_config import Rules
from evictd.core.signals.thresholds import Amount, Part, Threshold
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.selection.explanation import NodeSnapshot
from evictd_schemas import Pod
from evictd_schemas.values.decision import Mode

SWAP = Part(signal="swap.available", value=Amount(quantity=amount("1Gi"), text="1Gi"))
STALL = Part(signal="psi.memory.full.avg10", value=Amount(quantity=80, text="80"))
MEMORY = "memory.available<1Gi"


def rules_with(**fields: object) -> Rules:
    """Build rules with one hard 2Gi memory threshold that has extra fields."""
    rule = Threshold(
        **{
            "signal": "memory.available",
            "value": Amount(quantity=amount("2Gi"), text="2Gi"),
            **fields,
        }
    )
    return structs.replace(rules_of(), thresholds=(rule,))


def reason_of(rules: Rules, memory: str, **signals: str) -> str:
    """Return the Decision's reason for these signal values, after one healthy observation."""
    harness = EvictorHarness(rules)
    harness.pod("web", uses="512Mi")
    harness.observe("8Gi")
    named = {"swap.available": "4Gi", "psi.memory.full.avg10": "99", **signals}
    decision = harness.observe(memory, signals=named).decision
    assert decision is not None
    return decision.reason


def snapshot_of(*pods: Pod, memory: str = "900Mi", **fields: object) -> NodeSnapshot:
    """Return a snapshot of a node in observe mode after one evaluated observation."""
    harness = EvictorHarness(rules_of(MEMORY, **{"mode": Mode.OBSERVE, **fields}))
    harness.pods += pods
    update = harness.evaluate(memory)
    assert isinstance(update, PressureUpdate)
    return NodeSnapshot(rules=harness.rules, state=harness.state, update=update, now=harness.now)
