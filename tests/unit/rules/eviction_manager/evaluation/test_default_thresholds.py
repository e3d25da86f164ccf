"""The host profile's defaults across host sizes, and the evidence that they accept."""

from collections.abc import Iterable
from datetime import timedelta
from math import exp
from random import Random
from typing import Any

import pytest
from tests.unit.workers.evaluator.harness import GI, MEMORY, NODEFS, START, Node, condition_statuses

from evictd.config.profiles import HOST_HARD, HOST_SOFT
from evictd.core.compiled_config import HOST
from evictd.rules.eviction_manager.evaluation.state import ObservationUpdate
from evictd_schemas import Layout, MemoryStatistics, Observation, Pod, PodStatistics, SignalReading

MI = 2**20
SWAP = "swap.available"
PSI = "psi.memory.full.avg10"
HARD_BYTES = {416 * MI: 41 * MI, GI: 100 * MI, 16 * GI: 819 * MI, 1024 * GI: 4 * GI}
"""The hard memory threshold for each host size."""
Signals = dict[str, SignalReading]


def reading(available: float, capacity: float = 100, **fields: Any) -> SignalReading:
    return SignalReading(available=available, capacity=capacity, **fields)


def host() -> Node:
    return Node(*HOST_HARD, *HOST_SOFT, profile=HOST)


def due(node: Node, signals: Signals, after: float = 10, **fields: Any) -> set[str | None]:
    """Feed one observation and return the names of the due thresholds."""
    node.seconds += after
    time = START + timedelta(seconds=node.seconds)
    observation = Observation(node="edge", time=time, signals=signals, **fields)
    pressure = node.feed(ObservationUpdate(observation=observation))
    assert pressure is not None
    return {status.name for status in pressure.thresholds if status.due}


def first_due(samples: Iterable[Signals], after: float = 10, **fields: Any) -> set[str | None]:
    node = host()
    return next(filter(None, (due(node, item, after, **fields) for item in samples)), set())


@pytest.mark.parametrize("size", HARD_BYTES)
@pytest.mark.parametrize("others", [{}, {PSI: reading(100)}, {SWAP: reading(90)}])
@pytest.mark.parametrize("interval", [1, 10, 600])
def test_leak_is_soft_first(size: int, others: Signals, interval: float) -> None:
    levels = (HARD_BYTES[size] * step / 30 for step in range(75, 0, -1))
    samples = ({MEMORY: reading(level, size), **others} for level in levels)
    name = "memory-nearly-exhausted" if SWAP in others else "memory-declining"
    assert first_due(samples, interval) == {name}


@pytest.mark.parametrize("seed", range(5))
def test_leak_that_is_slower_than_the_noise_is_soft_first(seed: int) -> None:
    random = Random(seed)  # noqa: S311 - reproducible noise
    levels = (1200 - step + random.uniform(-10, 10) for step in range(500))
    samples = ({MEMORY: reading(level * MI, 16 * GI)} for level in levels)
    assert first_due(samples, 5) == {"memory-declining"}


def test_leak_into_swap_is_soft_first() -> None:
    steady = {MEMORY: reading(500 * MI, 16 * GI), PSI: reading(98)}
    samples = ({**steady, SWAP: reading(free)} for free in range(50, 0, -1))
    assert first_due(samples) == {"swap-declining"}


@pytest.mark.parametrize("size", HARD_BYTES)
@pytest.mark.parametrize("others", [{}, {PSI: reading(99), SWAP: reading(1)}, {SWAP: reading(90)}])
def test_steadily_full_host_is_healthy(size: int, others: Signals) -> None:
    random = Random(size)  # noqa: S311 - reproducible noise
    levels = [size / 2, *(HARD_BYTES[size] * random.uniform(1.2, 1.4) for _ in range(200))]
    assert not first_due({MEMORY: reading(level, size), **others} for level in levels)


@pytest.mark.parametrize("size", HARD_BYTES)
@pytest.mark.parametrize(
    "others",
    [{}, {SWAP: reading(0, 0)}, {SWAP: reading(90)}, {SWAP: reading(90), PSI: reading(70)}],
)
def test_exhaustion_is_due_at_once(size: int, others: Signals) -> None:
    assert due(host(), {MEMORY: reading(HARD_BYTES[size] / 10, size), **others})


@pytest.mark.parametrize(
    ("average", "totals"), [(100 - 85 * exp(-0.1), [None] * 4), (15, [1, 9.5, 9.5, 10.4])]
)
def test_stall_is_due_only_while_it_lasts(average: float, totals: list[float | None]) -> None:
    node, memory = host(), {MEMORY: reading(GI, 8 * GI)}
    results = [
        due(node, {**memory, PSI: reading(value, stall_seconds=total)}, after)
        for value, after, total in zip((15, 15, average, 15), (10, 10, 1, 1), totals, strict=True)
    ]
    assert results == [set(), {"memory-thrashing"}, set(), {"memory-thrashing"}]


@pytest.mark.parametrize(
    ("available", "limited_stall", "other_stall", "is_host_pressure"),
    [
        (GI, None, None, False),
        (GI, 80, 1, False),
        (GI, 80, 60, True),
        (GI, 0, 0, True),
        (200 * MI, 80, 1, True),
    ],
)
def test_stalls_at_a_workload_limit(
    available: int, limited_stall: float | None, other_stall: float | None, is_host_pressure: bool
) -> None:
    pods = tuple(
        Pod(
            namespace="shop",
            name=name,
            uid=name,
            limits={"memory": limit},
            stats=PodStatistics(memory=MemoryStatistics(working_set_bytes=GI, stall_percent=stall)),
        )
        for name, limit, stall in (("backup", GI, limited_stall), ("web", 4 * GI, other_stall))
    )
    signals = {MEMORY: reading(available, 8 * GI), SWAP: reading(90), PSI: reading(30)}
    assert bool(first_due([signals] * 5, pods=pods)) is is_host_pressure


@pytest.mark.parametrize("memory", [reading(-1, GI), reading(0, 0), reading(2 * GI, GI)])
def test_impossible_reading_is_unknown(memory: SignalReading) -> None:
    node = host()
    for _ in range(3):
        assert due(node, {MEMORY: memory, PSI: reading(10), NODEFS: reading(1)}) == {"nodefs-low"}
    assert condition_statuses(node.state.pressure)[:2] == ["Unknown", "True"]


def test_impossible_swap_is_neither_full_nor_absent() -> None:
    assert not due(host(), {MEMORY: reading(300 * MI, 8 * GI), SWAP: reading(-1)})


def test_unknown_layout_leaves_memory_evaluated() -> None:
    signals = {MEMORY: reading(300 * MI, 8 * GI)}
    assert due(host(), signals, layout=Layout(error="no device")) == {"memory-low"}


@pytest.mark.parametrize("resource", ["available", "inodesFree"])
@pytest.mark.parametrize(
    ("name", "layout"),
    [
        ("imagefs", None),
        ("imagefs", Layout(dedicated_image_fs=True)),
        ("containerfs", Layout(dedicated_container_fs=True)),
        ("containerfs", Layout(dedicated_image_fs=True, dedicated_container_fs=True)),
    ],
)
def test_separate_file_system_has_a_threshold(
    name: str, layout: Layout | None, resource: str
) -> None:
    node, signals = host(), {NODEFS: reading(90), f"{name}.{resource}": reading(1)}
    due(node, signals, layout=layout)
    assert due(node, signals, layout=layout)


def test_shared_file_system_follows_nodefs() -> None:
    signals = {NODEFS: reading(1), "imagefs.available": reading(1)}
    assert due(host(), signals, layout=Layout()) == {"nodefs-low"}


def test_sampling_speeds_up_while_swap_fills() -> None:
    node = host()
    for free in (60, 40):
        due(node, {MEMORY: reading(300 * MI, 8 * GI), SWAP: reading(free)}, 1)
    assert node.state.pressure is not None
    assert node.state.pressure.next_observation_seconds == 0.25
