"""Which disk needs attention, what causes that, and which signals share a disk."""

from dataclasses import replace
from typing import Any

import pytest
from tests.unit.interfaces.views.bus import MIB, NOW

from evictd.interfaces.views.disk.incident import (
    DiskCause,
    DiskIncident,
    NodeDisks,
    choose_leading_signal,
    find_cause,
    find_disk_incident,
)
from evictd_schemas import (
    DiskInventory,
    DiskItem,
    FileSystemInventory,
    SignalReading,
    ThresholdStatus,
    UsageChange,
)

MEMORY, NODEFS, IMAGEFS = "memory.available", "nodefs.available", "imagefs.available"
INODES, DATA = "nodefs.inodesFree", "disk:mnt:data.available"
LOW = SignalReading(available=360 * MIB, capacity=4000 * MIB)
READINGS = dict.fromkeys((MEMORY, IMAGEFS, NODEFS, INODES, DATA), LOW)


def make_item(name: str, *, size_mib: int = 100, hour_mib: int = 0, day_mib: int = 0) -> DiskItem:
    return DiskItem(
        kind="Volume",
        name=name,
        used_bytes=size_mib * MIB,
        recent=UsageChange(seconds=3600, bytes=hour_mib * MIB),
        trend=UsageChange(seconds=86_400, bytes=day_mib * MIB),
    )


def make_system(*names: str, **fields: Any) -> FileSystemInventory:
    return FileSystemInventory(
        names=names, capacity_bytes=0, available_bytes=0, used_bytes=0, **fields
    )


def make_threshold(signal: str, **fields: Any) -> ThresholdStatus:
    return ThresholdStatus(
        signal=signal, operator="LessThan", value="10%", grace_period_seconds=0, **fields
    )


def make_disks(*thresholds: ThresholdStatus, is_data_low: bool = False) -> NodeDisks:
    systems = (
        make_system("nodefs", "imagefs", items=(WRITER,)),
        make_system("disk:mnt:data", low_signals=(DATA,) * is_data_low),
    )
    inventory = DiskInventory(time=NOW, file_systems=systems)
    return NodeDisks(readings=READINGS, thresholds=thresholds, inventory=inventory)


def find(disks: NodeDisks, **facts: Any) -> DiskIncident | None:
    quiet = {"forecast_signals": (), "stop_signals": (), "has_disk_pressure": False}
    return find_disk_incident(disks, **quiet | facts)


WRITER = make_item("writer", hour_mib=361)


def test_aliases_share_a_disk_and_a_quantity() -> None:
    disks = make_disks()
    assert disks.list_aliases(IMAGEFS) == (NODEFS, IMAGEFS)
    assert disks.list_aliases(INODES) == (INODES,)
    assert disks.list_aliases(DATA) == (DATA,)
    assert disks.list_aliases(MEMORY) == disks.list_aliases("containerfs.available") == ()


def test_equal_readings_share_a_disk_without_an_inventory() -> None:
    readings = READINGS | {DATA: SignalReading(available=1, capacity=LOW.capacity)}
    disks = NodeDisks(readings=readings, thresholds=(), inventory=None)
    assert disks.list_aliases(IMAGEFS) == (NODEFS, IMAGEFS)


def test_other_pressure_is_no_disk_incident() -> None:
    disks = make_disks(make_threshold(MEMORY, met=True), make_threshold(NODEFS))
    assert find(disks, forecast_signals=[MEMORY], stop_signals=[MEMORY, None]) is None


def test_low_disk_is_named_by_its_main_signal_and_precedes_a_forecast() -> None:
    disks = make_disks(make_threshold(IMAGEFS, met=True))
    assert find(disks, forecast_signals=[DATA]) == DiskIncident(
        signal=NODEFS, is_low=True, is_forecast=True, cause=DiskCause(item=WRITER, is_fast=True)
    )


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({"forecast_signals": [IMAGEFS], "stop_signals": [INODES]}, (NODEFS, False, True)),
        ({"stop_signals": [IMAGEFS], "has_disk_pressure": True}, (NODEFS, False, False)),
        ({"has_disk_pressure": True}, (INODES, False, False)),
        ({}, (DATA, True, False)),
    ],
)
def test_incident_precedes_and_outlasts_the_pressure(facts: dict, expected: tuple) -> None:
    disks = make_disks(
        make_threshold(IMAGEFS),
        make_threshold(NODEFS, available=30, capacity=100),
        make_threshold(INODES, available=200, capacity=1000),
        is_data_low=True,
    )
    incident = find(disks, **facts)
    assert (incident.signal, incident.is_low, incident.is_forecast) == expected


def test_data_disk_with_a_threshold_is_low_only_by_that() -> None:
    assert find(make_disks(make_threshold(DATA), is_data_low=True)) is None


def test_signal_without_a_reading_has_no_incident() -> None:
    assert find(replace(make_disks(make_threshold(NODEFS, met=True)), readings={})) is None


@pytest.mark.parametrize(
    ("items", "expected"),
    [
        ([], None),
        ([make_item("slow", hour_mib=359, day_mib=40)], None),
        ([make_item("grown", day_mib=900), WRITER], ("writer", True)),
        ([make_item("slow", hour_mib=359), make_item("grown", day_mib=41)], ("grown", False)),
        ([WRITER, make_item("larger", size_mib=101, hour_mib=361)], ("larger", True)),
    ],
)
def test_cause_fills_the_disk_within_an_hour_or_grew_most(items: list, expected: Any) -> None:
    cause = find_cause(items, NODEFS, LOW)
    assert (cause and (cause.item.name, cause.is_fast)) == expected


def test_trickle_is_not_the_cause_of_a_full_disk() -> None:
    full = SignalReading(available=0, capacity=LOW.capacity)
    assert find_cause([make_item("trickle", hour_mib=39)], NODEFS, full) is None
    assert find_cause([make_item("writer", hour_mib=41)], NODEFS, full).is_fast


def test_cause_of_an_inode_shortage_creates_files() -> None:
    recent = UsageChange(seconds=10, bytes=0, inodes=1500)
    files = DiskItem(kind="Layer", used_bytes=MIB, inodes_used=240_000, recent=recent)
    reading = SignalReading(available=9000, capacity=262_144)
    assert find_cause([WRITER, files], INODES, reading) == DiskCause(item=files, is_fast=True)


@pytest.mark.parametrize(
    ("thresholds", "forecast_signals", "expected"),
    [
        ([make_threshold(IMAGEFS)], [NODEFS], NODEFS),
        ([make_threshold(IMAGEFS)], [], MEMORY),
        ([make_threshold(IMAGEFS)], [DATA], MEMORY),
        ([make_threshold(IMAGEFS), make_threshold(MEMORY, met=True)], [NODEFS], MEMORY),
    ],
)
def test_incident_leads_if_it_can_evict_and_nothing_else_is_low(
    thresholds: list, forecast_signals: list, expected: str
) -> None:
    disks = make_disks(*thresholds)
    incident = find(disks, forecast_signals=forecast_signals)
    assert choose_leading_signal(disks, incident, MEMORY) == expected
