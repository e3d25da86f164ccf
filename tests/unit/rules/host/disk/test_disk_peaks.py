"""A cache or rotated log keeps running under disk pressure, and a rising writer does not."""

from collections.abc import Callable

import pytest
from msgspec import Struct, structs
from tests.unit.workers.evictor.harnesses.disk_samples import MIB, with_volume
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, rules_of

Usage = Callable[[int], float]
"""Maps the time in seconds to a usage in MiB."""
PRESSURE_SECONDS = 1200


class Outcome(Struct):
    victims: list[str]
    least_free: float
    reasons: set[str]


def cycle(low: float, high: float, period: int, *, creep: float = 0) -> Usage:
    """Rise from `low` to `high` once per period. Each cycle leaves `creep` more behind."""
    return lambda now: low + (high - low) * (now % period) / period + creep * (now // period)


def then_rising(earlier: Usage, start: int, rate: float) -> Usage:
    return lambda now: earlier(min(now, start)) + rate * max(0, now - start)


def run(
    workloads: dict[str, Usage],
    free: float,
    *,
    interval: int = 10,
    start: int = PRESSURE_SECONDS,
    shared: bool = False,
    is_reserved: bool = False,
) -> Outcome:
    """Run until 30 minutes after `start`, when an unrelated write leaves `free` MiB."""
    rules = rules_of("nodefs.available<10Gi", reclaim_steps=())
    threshold = structs.replace(rules.thresholds[0], name=None if is_reserved else "nodefs-low")
    harness = EvictorHarness(structs.replace(rules, thresholds=(threshold,)))
    size = free + sum(usage(start) for usage in workloads.values())
    used, written = dict.fromkeys(workloads, 0.0), dict.fromkeys(workloads, 0.0)
    outcome = Outcome([], free, set())
    for now in range(0, start + 1800, interval):
        running = [name for name in workloads if name not in outcome.victims]
        for name in running:
            written[name] += max(0, workloads[name](now) - used[name])
            used[name] = workloads[name](now)
        left = max(0, size - sum(used.values()) + (100_000 if now < start else 0))
        outcome.least_free = min(outcome.least_free, left)
        harness.pods = [
            with_volume(name, int(used[name] * MIB), int(written[name] * MIB), shared=shared)
            for name in running
        ]
        result = harness.observe(signals={"nodefs.available": str(int(left * MIB))}, after=interval)
        if result.decision is not None:
            outcome.reasons.add(result.decision.reason)
        for name in result.victims:
            outcome.victims.append(name)
            harness.gone(name)
            harness.answer(name)
    return outcome


@pytest.mark.parametrize("shared", [False, True], ids=["private", "shared"])
@pytest.mark.parametrize("interval", [7, 30])
@pytest.mark.parametrize(
    ("usage", "free"),
    [
        pytest.param(cycle(100, 600, 300), 3500, id="cache"),
        pytest.param(cycle(100, 600, 300), 700, id="cache that just fits"),
        pytest.param(cycle(0, 2000, 1200), 4000, id="second cycle"),
        pytest.param(cycle(50_000, 50_500, 300), 1500, id="cache beside large data"),
        pytest.param(cycle(10, 20, 11), 25, id="log that rotates within the reaction time"),
    ],
)
def test_bounded_writer_is_not_stopped(
    usage: Usage, free: int, interval: int, shared: bool
) -> None:
    outcome = run({"a": usage}, free, interval=interval, shared=shared)
    assert outcome.victims == []
    assert any("it is within its earlier peak, which fits" in text for text in outcome.reasons)


def test_configured_threshold_does_not_stop_a_cache() -> None:
    assert run({"a": cycle(100, 600, 300)}, 3500, is_reserved=True).victims == []


@pytest.mark.parametrize("shared", [False, True], ids=["private", "shared"])
@pytest.mark.parametrize("interval", [7, 30])
@pytest.mark.parametrize(
    ("usage", "free"),
    [
        pytest.param(then_rising(cycle(100, 600, 300), 1400, 3), 3500, id="cleanup stops"),
        pytest.param(cycle(100, 600, 120, creep=250), 3500, id="cleanup removes half"),
        pytest.param(cycle(100, 600, 120, creep=40), 1000, id="cleanup leaves a little"),
        pytest.param(cycle(0, 3000, 600), 2000, id="peak no longer fits"),
        pytest.param(
            then_rising(lambda now: 3000 * (100 < now < 200), 1200, 5), 4000, id="past a peak"
        ),
    ],
)
def test_rising_writer_is_stopped_in_time(
    usage: Usage, free: int, interval: int, shared: bool
) -> None:
    outcome = run({"a": usage}, free, interval=interval, shared=shared)
    assert outcome.victims == ["a"]
    assert outcome.least_free > free / 10


def test_faster_cache_does_not_hide_a_rising_writer() -> None:
    outcome = run({"cache": cycle(0, 3000, 100), "a": lambda now: 2 * now}, 6000)
    assert outcome.victims == ["a"]
    assert outcome.least_free > 1000


def test_one_cache_is_stopped_if_two_do_not_fit_together() -> None:
    outcome = run({"a": cycle(0, 2000, 600), "b": cycle(0, 2000, 600)}, 3500)
    assert len(outcome.victims) == 1
    assert outcome.least_free > 0


@pytest.mark.parametrize(("seconds", "victims"), [(30, []), (1000, ["a"])])
def test_earlier_slow_growth_neither_confirms_a_burst_nor_hides_a_writer(
    seconds: int, victims: list[str]
) -> None:
    def usage(now: int) -> float:
        return 0.05 * now + 10 * min(max(0, now - 20_000), seconds)

    outcome = run({"a": usage}, 9000, interval=20, start=20_000)
    assert outcome.victims == victims
    assert outcome.least_free > 7000
