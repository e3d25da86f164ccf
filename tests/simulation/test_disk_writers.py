"""Every disk writer is stopped before the last step of its scenario, in which the disk is full."""

import json
from pathlib import Path

import pytest

from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.report import TimelineEntry
from evictd.interfaces.simulation.runner import run_scenario


@pytest.mark.parametrize(
    ("name", "writers"),
    [
        ("disk-three-writers", ["api-1", "api-2", "api-3"]),
        ("disk-later-writer", ["first", "second"]),
        ("disk-bind-mount", ["recorder"]),
    ],
)
def test_writers_are_stopped_before_disk_is_full(name: str, writers: list[str]) -> None:
    entries = run_scenario(load_scenario(Path(__file__).parent / f"scenarios/{name}.yaml"))
    in_time = [entry for entry in entries if entry.seconds < entries[-1].seconds]
    assert [item.pod for entry in in_time for item in entry.asked] == writers


def run_writers(directory: Path, **mib_per_second: int) -> tuple[TimelineEntry, ...]:
    """Simulate steady writers for 200 s. The one named `db` is critical."""
    total = sum(mib_per_second.values())
    scenario = {
        "configuration": {"mode": "act"},
        "capacities": {"nodefs.available": "100Gi"},
        "pods": [
            {"name": name, "labelled": True, "critical": name == "db"} for name in mib_per_second
        ],
        "steps": [
            {
                "at": at,
                "signals": {"nodefs.available": f"{11000 - total * at}Mi"},
                "pods": [
                    {"name": name, "uses": {"logs": f"{100 + rate * at}Mi"}}
                    for name, rate in mib_per_second.items()
                ],
            }
            for at in range(0, 201, 20)
        ],
    }
    file = directory / "writers.yaml"
    file.write_text(json.dumps(scenario))
    return run_scenario(load_scenario(file))


@pytest.mark.parametrize(("rate", "stopped"), [(10, {"web"}), (5, {"web"}), (3, set())])
def test_substantial_writer_is_stopped_beside_a_faster_critical_one(
    tmp_path: Path, rate: int, stopped: set[str]
) -> None:
    entries = run_writers(tmp_path, db=12, web=rate)
    assert {item.pod for entry in entries for item in entry.asked} == stopped


@pytest.mark.parametrize("others", [{"web": 0}, {}])
def test_possible_burst_is_reported_only_once_confirmed(
    tmp_path: Path, others: dict[str, int]
) -> None:
    events = [text for entry in run_writers(tmp_path, db=22, **others) for text in entry.happened]
    (report,) = (text for text in events if text.startswith("NothingLeftToEvict"))
    assert "default/db wrote" in report
    assert " min, but it is critical; nodefs.available is " in report


def test_critical_writer_is_named_after_the_last_candidate_is_stopped(tmp_path: Path) -> None:
    events = [text for entry in run_writers(tmp_path, db=12, web=20) for text in entry.happened]
    reports = [text for text in events if text.startswith("NothingLeftToEvict")]
    assert "default/db wrote" in reports[-1]
    assert "but it is critical" in reports[-1]


def test_second_writer_is_stopped_with_its_own_growth_as_the_reason(tmp_path: Path) -> None:
    requests = [item for entry in run_writers(tmp_path, a=25, b=20) for item in entry.asked]
    assert requests[1].message.startswith("Evicted together with default/a. Pod b wrote ")
    assert "(20Mi/s)" in requests[1].message
