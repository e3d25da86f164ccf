"""A data disk only warns until it has a threshold, and a reclaim step serves only its own disk."""

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.default_host import DAY, HOUR, MINUTE
from tests.unit.workers.evictor.harnesses.disk_host import TRUNCATION, DiskHost, Writer

from evictd.config import load_text, rules_of
from evictd.core.signals.data_disks import DISKS_MAX
from evictd.core.text.plain_words import describe_reason
from evictd.rules.eviction_manager.reclaim import steps_for
from evictd.rules.host.attribution.disk.growth import GrowthTracker, record_reclaim
from evictd_schemas import Layout, StepOutcome

DATA = "disk:mnt:data"
LAYOUT = Layout(data_disks=(DATA,), layers_on="nodefs", logs_on="nodefs")
THRESHOLD = f'thresholds: [{{name: data-low, signal: "{DATA}.available", below: 10%}}]\n'
WARNINGS = ("DiskFilling", "DiskFull")
IMAGES = ("danglingImages", "buildCache", "deadContainers")
LOGS = ("deadContainers", "truncateLogs")


def data_host(writers, free=1_400, capacity=4_096, layout=LAYOUT, disk=DATA, **options):
    host = DiskHost(capacity, free, writers, **options)
    host.file_system, host.harness.layout = disk, layout
    return host


@pytest.mark.parametrize(
    ("inodes", "filling", "full"),
    [
        (False, "shop/db is filling the disk at /mnt/data; ", "The disk at /mnt/data is full"),
        (True, "shop/db is using up the inodes at /mnt/data; ", "No inode is left at /mnt/data"),
    ],
)
def test_disk_without_a_threshold_only_warns_each_time(inodes, filling, full):
    host = data_host({"db": Writer(rate=5), "web": Writer()}, inodes=inodes, settings=TRUNCATION)
    for _ in range(2):
        host.events, host.writers["db"].size = [], 0
        host.run(10 * MINUTE)
        assert tuple(data["reason"] for _, data in host.events) == WARNINGS
        first, second = host.messages(*WARNINGS)
        assert first.startswith(filling)
        assert "will not stop it because this disk has no threshold" in first
        assert second.startswith(full)
        assert "shop/db " in second
        for _, data in host.events:
            offender = data["offender"]
            assert (offender["workload"], offender["disk"]) == ("shop/db", "/mnt/data")
    assert (host.stops, host.reclaims) == ([], [])


def test_slow_growth_is_reported_days_ahead_across_a_restart():
    host = data_host({"db": Writer(rate=300 / HOUR)}, 42_000, 60_000).run(2 * DAY, HOUR)
    host.restart_evictor()
    *warnings, (full, _) = host.run(4 * DAY, HOUR).reported(*WARNINGS)
    hours = [(full - seconds) / HOUR for seconds, _ in warnings]
    assert hours == pytest.approx([68, 24, 3], abs=1.5)


def test_low_disk_that_does_not_grow_is_quiet():
    assert not data_host({"db": Writer(size=3_000)}, free=100).run(DAY, HOUR).events


def test_threshold_stops_the_writer_and_restores_it_without_deleting_anything():
    writers = {"db": Writer(rate=2), "web": Writer(size=2_000)}
    host = data_host(writers, settings=THRESHOLD + TRUNCATION).run(15 * MINUTE)
    assert ([name for _, name in host.stops], host.reclaims, host.starts) == (["db"], [], [])
    assert host.least_free > 0
    assert "available disk space at /mnt/data fell" in describe_reason(host.requests[0].spec.reason)
    writers["db"].size = 0
    assert [name for _, name in host.run(6 * MINUTE).starts] == ["db"]


@pytest.mark.parametrize(
    ("logs", "layers"), [("nodefs", "imagefs"), ("imagefs", "nodefs"), (DATA, "nodefs")]
)
@pytest.mark.parametrize(("settings", "stopped"), [(TRUNCATION, []), ("", ["web"])])
def test_log_flood_is_handled_apart_from_the_layers(logs, layers, settings, stopped):
    layout = structs.replace(LAYOUT, dedicated_image_fs=True, layers_on=layers, logs_on=logs)
    writers = {"web": Writer("logs", 4)}
    host = data_host(writers, layout=layout, disk=logs, settings=THRESHOLD + settings)
    assert [name for _, name in host.run(10 * MINUTE).stops] == stopped
    assert host.least_free > 0


@pytest.mark.parametrize(
    ("layers", "logs", "signal", "steps"),
    [
        ("nodefs", "imagefs", "nodefs.available", IMAGES),
        ("nodefs", "imagefs", "imagefs.available", LOGS),
        ("nodefs", "imagefs", "containerfs.available", LOGS),
        ("nodefs", "imagefs", f"{DATA}.available", ()),
        ("imagefs", "imagefs", "imagefs.inodesFree", IMAGES),
        ("imagefs", "imagefs", "memory.available", ()),
        (DATA, DATA, "imagefs.available", ()),
        (DATA, DATA, f"{DATA}.available", (*IMAGES, "truncateLogs")),
        (None, None, "nodefs.available", ()),
        (None, None, f"{DATA}.available", ()),
        (None, None, "imagefs.inodesFree", IMAGES),
    ],
)
def test_step_runs_only_for_what_it_frees(layers, logs, signal, steps):
    text = "reclaim: {truncateLogs: {enabled: true}, deadContainers: {enabled: true}}"
    layout = structs.replace(LAYOUT, dedicated_image_fs=True, layers_on=layers, logs_on=logs)
    assert steps_for(rules_of(load_text(text, "test").configuration, "a"), layout, signal) == steps


@pytest.mark.parametrize("disk", [DATA, "nodefs"])
@pytest.mark.parametrize("size", [0, 25, 30])
def test_peak_that_filled_the_disk_does_not_delay_the_next_stop(disk, size):
    writer = Writer(rate=lambda seconds: 1.9 * (seconds >= 5), size=size, protected=True)
    host = data_host({"db": writer}, 156 - size, 159, disk=disk, settings=THRESHOLD)
    host.shared = True
    assert host.run(105).free == 0
    writer.size, writer.fields = 0, {}
    assert [name for _, name in host.run(120).stops] == ["db"]
    assert host.free > 10


@pytest.mark.parametrize("shared", [False, True], ids=["private", "shared"])
@pytest.mark.parametrize("peak", range(123, 150, 3))
def test_writer_that_passes_a_peak_near_the_capacity_is_stopped_in_time(peak, shared):
    writer = Writer(rate=lambda seconds: peak / 75 * (5 <= seconds < 80), protected=True)
    host = data_host({"db": writer}, 156, 159, settings=THRESHOLD)
    host.shared = shared
    assert host.run(105).free == pytest.approx(156 - peak)
    host.writers["db"] = Writer(rate=1.9)
    assert [name for _, name in host.run(120).stops] == ["db"]
    assert host.free > 10


def test_reclaimed_space_counts_only_for_its_own_disk():
    steps = [StepOutcome(step="buildCache", freed_bytes=9, freed_inodes=2)]
    tracker = record_reclaim(GrowthTracker(), LAYOUT, "imagefs.available", steps)
    assert tracker.freed == {"nodefs.available": 9, "nodefs.inodesFree": 2}


def test_histories_of_disks_that_come_and_go_are_bounded():
    host = data_host({"db": Writer(rate=1)})
    for number in range(3 * DISKS_MAX):
        host.file_system = f"disk:mnt:{number}"
        host.harness.layout = Layout(data_disks=(host.file_system,))
        host.run(10)
    state = host.harness.state
    assert len(state.usage.histories) == 2 * DISKS_MAX
    assert list(state.disk.growth_tracker.histories) == [f"{host.file_system}.available"]
