"""The report describes what the real workers did, in every mode."""

from pathlib import Path

import anyio
import pytest
from tests.simulation.harness import NODE, Harness
from tests.simulation.shop import rules_of, shop

from evictd import config
from evictd.app import event_log
from evictd.app.pressure_log import PressureLog, Record
from evictd.interfaces.simulation.node import SimulatedMachine, SimulatedWorkload, growing, steady
from evictd.interfaces.views.reports.pressure_report import build_report
from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime


@pytest.mark.parametrize(
    ("mode", "reasons"),
    [
        (Mode.OBSERVE, ["WouldEvict"]),
        (Mode.DRY_RUN, ["WouldEvict"]),
        (Mode.ACT, ["EvictionRequested", "Evicted"]),
    ],
)
async def test_episode_names_the_victim_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mode: Mode, reasons: list[str]
) -> None:
    records: list[Record] = []
    monkeypatch.setattr(event_log.RotatingLog, "append", records.append)
    harness, log = Harness(shop(), rules_of(mode)), PressureLog(tmp_path, NODE, NODE)
    harness.router.attach(log)
    async with harness.running():
        await anyio.sleep(55)
    since = records[0].time
    report = build_report(records, since, since)
    (episode,) = report.episodes
    assert (episode.condition, report.outside_episodes) == ("MemoryPressure", [])
    assert [(event.reason, event.workloads) for event in episode.events] == [
        ("EvictionThresholdMet", ()),
        *((reason, ("shop/hog",)) for reason in reasons),
    ]


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ("{mode: observe, candidates: all}", "WouldEvict"),
        ("{mode: dry-run, candidates: all}", "WouldEvict"),
        ("{mode: act, candidates: all}", "Evicted"),
    ],
)
async def test_only_the_leaking_workload_gets_advice(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, settings: str, reason: str
) -> None:
    records: list[Record] = []
    monkeypatch.setattr(event_log.RotatingLog, "append", records.append)
    machine = SimulatedMachine(node=NODE, memory_mib=4096, interval_seconds=2)
    for name, curve in (("db", steady(2500)), ("app", growing(100, 20, 1550))):
        machine.add(SimulatedWorkload(namespace="shop", name=name, memory=curve))
    harness = Harness(machine, config.rules_of(config.load_text(settings, "f").configuration, NODE))
    harness.router.attach(PressureLog(tmp_path, NODE, NODE))
    async with harness.running():
        await anyio.sleep(90)
    (offender,) = build_report(records, records[0].time, records[0].time).offenders
    assert (offender.workload, offender.incidents) == ("shop/app", {reason: 1})
    assert "set `mem_limit: " in offender.advice
