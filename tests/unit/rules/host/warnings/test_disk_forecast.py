"""Which disk writers are stopped, on a host whose free space reacts to the stops."""

from collections.abc import Callable

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.disk_samples import MIB, with_volume
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, rules_of

from evictd_schemas import Layout

Rate = Callable[[int], float]
"""Maps the time in seconds to a write rate in MiB/s."""


def writes(rate: float, start: int = 0, end: int = 10_000, otherwise: float = 0) -> Rate:
    return lambda second: rate if start <= second < end else otherwise


def run(
    rates: dict[str, Rate],
    interval: int,
    *,
    shared: bool = False,
    threshold_name: str | None = "nodefs-low",
) -> tuple[list[str], int]:
    """Run ten minutes under disk pressure; return the victims and the bytes left of 9000Mi.

    The writer named `host` is not a workload. With `shared`, all write to the same volume.
    """
    rules = rules_of("nodefs.available<10Gi", reclaim_steps=())
    threshold = structs.replace(rules.thresholds[0], name=threshold_name)
    harness = EvictorHarness(structs.replace(rules, thresholds=(threshold,)))
    written = dict.fromkeys(rates, 0)
    victims: list[str] = []
    for now in range(0, 600, interval):
        running = [name for name in rates if name not in victims]
        for name in running:
            written[name] += int(sum(map(rates[name], range(now - interval, now))) * MIB)
        total = sum(written.values())
        left = max(0, 9000 * MIB - total)
        harness.pods = [
            with_volume(name, total if shared else written[name], written[name], shared=shared)
            for name in running
            if name != "host"
        ]
        after = interval
        while stopped := harness.observe(
            signals={"nodefs.available": str(left)}, after=after
        ).victims:
            (name,) = stopped
            victims.append(name)
            harness.gone(name)
            harness.answer(name)
            after = 1
    return sorted(victims), left


@pytest.mark.parametrize("shared", [False, True], ids=["private", "shared"])
@pytest.mark.parametrize("interval", [10, 60])
@pytest.mark.parametrize(
    ("rates", "expected"),
    [
        pytest.param(dict.fromkeys("abcde", writes(5)), "abcde", id="equal writers"),
        pytest.param({"a": writes(20), "b": writes(30, start=300)}, "ab", id="later writer"),
        pytest.param({"a": writes(90, start=120)}, "a", id="too fast to confirm"),
        pytest.param({"a": writes(20), "db": writes(1)}, "a", id="slow protected writer"),
        pytest.param({"a": lambda second: 600 * (second % 30 == 0)}, "a", id="intermittent"),
        pytest.param({"a": writes(50, 180, 220)}, "", id="burst"),
        pytest.param({"a": writes(50, 180, 220, otherwise=0.2)}, "", id="burst amid logging"),
        pytest.param({"a": writes(2, end=300)}, "", id="small backup"),
    ],
)
def test_only_writers_that_would_fill_disk_are_stopped(
    rates: dict[str, Rate], expected: str, interval: int, shared: bool
) -> None:
    victims, left = run(
        {"idle": writes(0), "logger": writes(0.1), **rates}, interval, shared=shared
    )
    assert victims == list(expected)
    assert left > 0


@pytest.mark.parametrize("shared", [False, True], ids=["private", "shared"])
@pytest.mark.parametrize("cause", ["db", "host"])
def test_minor_writer_is_not_stopped_for_another_cause(cause: str, shared: bool) -> None:
    assert run({cause: writes(30), "web": writes(5), "idle": writes(0)}, 10, shared=shared) == (
        [],
        0,
    )


@pytest.mark.parametrize(
    ("before", "shared", "file_system", "victims"),
    [
        pytest.param(0, False, "nodefs", ["a"], id="attributed"),
        pytest.param(None, False, "nodefs", [], id="measured for the first time"),
        pytest.param(0, True, "nodefs", [], id="shared without a write counter"),
        pytest.param(0, False, "imagefs", [], id="on another disk"),
    ],
)
def test_volume_growth_needs_evidence(
    before: int | None, shared: bool, file_system: str, victims: list[str]
) -> None:
    harness = EvictorHarness(rules_of("nodefs.available<2Gi", reclaim_steps=()))
    harness.layout = Layout(dedicated_image_fs=True)
    for used, left in ((before, "4Gi"), (3072 * MIB, "1Gi")):
        harness.pods = [with_volume("a", used, shared=shared, file_system=file_system)]
        result = harness.observe(signals={"nodefs.available": left}, after=30)
    assert result.victims == victims


def test_configured_threshold_stops_a_small_steady_writer_but_not_a_burst() -> None:
    assert run({"a": writes(2, end=300)}, 10, threshold_name=None)[0] == ["a"]
    assert run({"a": writes(50, 180, 220)}, 10, threshold_name=None)[0] == []
    assert run({"logger": writes(0.1)}, 10, threshold_name=None)[0] == []


def test_configured_threshold_stops_a_steady_writer_within_90_seconds() -> None:
    victims, left = run({"a": writes(4)}, 10, threshold_name=None)
    assert victims == ["a"]
    assert left >= (9000 - 4 * 90) * MIB
