"""An evictor with the defaults for Kubernetes."""

from typing import Any

from tests.unit.workers.evictor.harnesses.evictor import NODE, EvictorHarness, StepResult

from evictd.config import load_text, rules_of

SETTINGS = """
mode: act
sources: {runtimes: {kubernetes: {enabled: true}}}
evictionSoft: {memory.available: 1000Mi, pid.available: "1000"}
evictionSoftGracePeriod: {memory.available: 1s, pid.available: 1s}
"""


def create_harness(settings: str = "") -> EvictorHarness:
    return EvictorHarness(rules_of(load_text(SETTINGS + settings, "test").configuration, NODE))


def breach(harness: EvictorHarness, memory: str = "710Mi", **fields: Any) -> StepResult:
    """Keep the threshold met for its grace period; by default, 290Mi are missing."""
    harness.observe(memory, **fields)
    return harness.observe(memory, **fields)
