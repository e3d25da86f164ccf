"""Validation and merging of observations."""

from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from evictd.core.time import is_later_in_boot, observation_moment
from evictd.messages.observations import (
    PROBLEMS_MAX,
    has_gap,
    is_duplicate,
    merge_observation,
    observation_problems,
    sequence_of,
)
from evictd_schemas import (
    ContainerStatistics,
    Layout,
    MemoryStatistics,
    Moment,
    Observation,
    Pod,
    PodStatistics,
    SignalReading,
    TrackedProcess,
)

START = datetime(2026, 1, 1, tzinfo=UTC)
READING = SignalReading(available=1, capacity=2)


def uid(number: int) -> str:
    return f"00000000-0000-4000-8000-{number:012d}"


def pod(name: str, number: int = 1, **fields: Any) -> Pod:
    return Pod(**{"namespace": "shop", "name": name, "uid": uid(number)} | fields)


def observation(sequence: int | None = 1, **fields: Any) -> Observation:
    defaults: dict[str, Any] = {
        "node": "edge",
        "time": START,
        "sequence": sequence,
        "signals": {"memory.available": READING},
    }
    return Observation(**defaults | fields)


def invalid_fields(candidate: Observation, previous: Observation | None = None) -> list[str]:
    return [problem.field for problem in observation_problems("edge", candidate, previous)]


def test_valid_observation_has_no_problems() -> None:
    assert observation_problems("edge", observation(pods=(pod("web"),)), None) == ()


def test_host_processes_are_validated_when_they_change() -> None:
    process = TrackedProcess(name="backup", pid=7, uid=uid(7), memory_bytes=1)
    previous = observation(tracked_processes=(process,))
    changed = msgspec.structs.replace(process, name="a\0", memory_bytes=-1)
    assert invalid_fields(observation(2, tracked_processes=(process,)), previous) == []
    assert invalid_fields(observation(2, tracked_processes=(changed,)), previous) == [
        "trackedProcesses[0].name",
        "trackedProcesses[0].memoryBytes",
    ]


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"node": "other"}, "node"),
        ({"boot_id": ""}, "bootId"),
        ({"interval_seconds": 0}, "intervalSeconds"),
        ({"interval_seconds": float("nan")}, "intervalSeconds"),
        ({"uptime_seconds": -1}, "uptimeSeconds"),
        ({"sequence": -1}, "sequence"),
        ({"sequence": 2**64}, "sequence"),
        ({"signals": {"": READING}}, "signals"),
        ({"signals": {"a/b": READING}}, "signals"),
        ({"signals": {f"s{number}": READING for number in range(101)}}, "signals"),
        (
            {"signals": {"m": SignalReading(available=float("inf"), capacity=2)}},
            "signals[m].available",
        ),
        ({"signals": {"m": SignalReading(available=1, capacity=-2)}}, "signals[m].capacity"),
        (
            {"signals": {"m": SignalReading(available=1, capacity=2, views={"v": 2**80})}},
            "signals[m].views[v]",
        ),
        ({"layout": Layout(error="\0")}, "layout.error"),
        ({"pods": (pod("a", uid="NOT"),)}, "pods[0].uid"),
        ({"pods": (pod("a", uid=uid(1).replace("8000", "A000")),)}, "pods[0].uid"),
        ({"pods": (pod("a b"),)}, "pods[0].name"),
        ({"pods": (pod("a", namespace=""),)}, "pods[0].namespace"),
        ({"pods": (pod("a"), pod("a", 2))}, "pods[1].name"),
        ({"pods": (pod("a", priority=2**31),)}, "pods[0].priority"),
        ({"pods": (pod("a", termination_grace_period_seconds=-1),)},
         "pods[0].terminationGracePeriodSeconds"),
        ({"pods": (pod("a", labels={"k": "\0"}),)}, "pods[0].labels[k]"),
        ({"pods": (pod("a", labels={"\0": "v"}),)}, "pods[0].labels"),
        ({"pods": (pod("a", labels={str(key): "" for key in range(1001)}),)}, "pods[0].labels"),
        ({"pods": (pod("a", requests={"cpu": -0.5}),)}, "pods[0].requests[cpu]"),
        (
            {"pods": (pod("a", stats=PodStatistics(containers=(ContainerStatistics(
                memory=MemoryStatistics(working_set_bytes=-1)),))),)},
            "pods[0].stats.containers[0].memory.workingSetBytes",
        ),
    ],
)  # fmt: skip
def test_problem_names_the_invalid_field(fields: dict[str, Any], field: str) -> None:
    assert invalid_fields(observation(**fields)) == [field]


def test_signed_fields_may_be_negative() -> None:
    reading = SignalReading(available=-5, capacity=10, views={"mem_available": -1})
    assert (
        invalid_fields(
            observation(signals={"pid.available": reading}, pods=(pod("a", priority=-7),))
        )
        == []
    )


def test_problem_count_is_capped() -> None:
    many = observation(node="other", pods=tuple(pod("same") for _ in range(PROBLEMS_MAX)))
    reported = invalid_fields(many)
    assert reported[:2] == ["node", "pods[1].name"]
    assert len(reported) == PROBLEMS_MAX


def test_old_sequence_is_rejected_but_duplicate_is_not() -> None:
    previous = merge_observation(None, observation(5, pods=(pod("web"),)))
    again = observation(5, pods=(pod("web"),))
    assert invalid_fields(again, previous) == []
    assert is_duplicate(previous, again)
    assert invalid_fields(observation(5, pods=()), previous) == ["sequence"]
    assert invalid_fields(observation(4), previous) == ["sequence"]
    assert invalid_fields(observation(6), previous) == []


def test_sequence_defaults_to_time_in_milliseconds() -> None:
    at = START + timedelta(milliseconds=7)
    assert sequence_of(observation(None, time=at)) == int(START.timestamp()) * 1000 + 7


def test_complete_pod_list_replaces_and_partial_list_updates() -> None:
    previous = merge_observation(None, observation(1, pods=(pod("a", 1), pod("b", 2))))
    partial = merge_observation(
        previous, observation(2, pods=(pod("b", 3), pod("c", 4)), pods_complete=False)
    )
    assert [(item.name, item.uid) for item in partial.pods or ()] == [
        ("a", uid(1)),
        ("b", uid(3)),
        ("c", uid(4)),
    ]
    assert not partial.pods_complete
    whole = merge_observation(partial, observation(3, pods=(pod("c", 4),)))
    assert [item.name for item in whole.pods or ()] == ["c"]
    assert whole.pods_complete


def test_observation_without_pods_keeps_known_pods() -> None:
    layout = Layout(dedicated_image_fs=True)
    previous = merge_observation(None, observation(1, pods=(pod("a"),), layout=layout))
    newest = SignalReading(available=9, capacity=9)
    current = merge_observation(previous, observation(2, signals={"nodefs.available": newest}))
    assert current.pods == previous.pods
    assert current.layout == layout
    assert current.signals == {"nodefs.available": newest}
    assert not current.pods_complete


SEQUENCES = st.lists(
    st.tuples(
        st.none() | st.lists(st.integers(0, 4), max_size=4, unique=True),
        st.booleans(),
    ),
    max_size=8,
)


@given(SEQUENCES)
def test_merge_is_idempotent(lists: list[tuple[list[int] | None, bool]]) -> None:
    """Delivery is at least once, so each message may arrive twice."""
    previous: Observation | None = None
    for sequence, (numbers, complete) in enumerate(lists, start=1):
        pods = None if numbers is None else tuple(pod(f"p{number}", number) for number in numbers)
        current = observation(sequence, pods=pods, pods_complete=complete)
        previous = merge_observation(previous, current)
        assert merge_observation(previous, current) == previous
        assert is_duplicate(previous, current)
        assert observation_problems("edge", current, previous) == ()
        names = [item.name for item in previous.pods or ()]
        assert len(names) == len(set(names))


@pytest.mark.parametrize(
    ("earlier", "later", "is_gap"),
    [
        ({"boot_id": "b", "uptime_seconds": 0, "interval_seconds": 10}, {}, True),
        ({"boot_id": None, "uptime_seconds": 0, "interval_seconds": 10}, {}, False),
        ({"boot_id": "c", "uptime_seconds": 0, "interval_seconds": 10}, {}, False),
        ({"boot_id": "b", "uptime_seconds": 0, "interval_seconds": None}, {}, False),
        (
            {"boot_id": "b", "uptime_seconds": 0, "interval_seconds": 1},
            {"interval_seconds": 40},
            False,
        ),
        ({"boot_id": "b", "uptime_seconds": 75, "interval_seconds": 10}, {}, False),
    ],
)
def test_gap_requires_same_boot_and_sampling_intervals(
    earlier: dict[str, Any], later: dict[str, Any], is_gap: bool
) -> None:
    one = observation(1, **earlier)
    two = observation(2, **{"boot_id": "b", "uptime_seconds": 100, "interval_seconds": 10} | later)
    assert has_gap(one, two) is is_gap


def test_moments_are_ordered_only_within_one_boot() -> None:
    current = observation_moment(observation(1, boot_id="b", uptime_seconds=10))
    assert is_later_in_boot(Moment(time=START, boot_id="b", uptime_seconds=9.5), current) is True
    assert is_later_in_boot(Moment(time=START, boot_id="b", uptime_seconds=10), current) is False
    assert is_later_in_boot(Moment(time=START, boot_id="c", uptime_seconds=1), current) is None
    unknown = observation_moment(observation(1))
    assert is_later_in_boot(Moment(time=START, boot_id="b", uptime_seconds=1), unknown) is None


def test_thousand_pods_are_accepted() -> None:
    pods = tuple(pod(f"p{number}", number) for number in range(1000))
    payload = msgspec.json.encode(observation(1, pods=pods))
    assert observation_problems("edge", msgspec.json.decode(payload, type=Observation), None) == ()
