"""A steady disk writer is reported ahead of time, and again whenever the news gets worse."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import DAY, HOUR, MIB, MINUTE
from tests.unit.workers.evictor.harnesses.disk_host import TRUNCATION, DiskHost, Writer
from tests.unit.workers.evictor.harnesses.evictor import START

from evictd.core.text.log_advice import AFTER_TRUNCATION, ROTATION_ADVICE, TRUNCATION_EFFECTS

GIB = 1_024
PER_HOUR, PER_DAY = 1 / HOUR, 1 / DAY
WARNINGS = ("DiskFilling", "DiskFull")


def during(rate, start, duration, period=None):
    def find_rate(seconds):
        elapsed = (seconds - start) % period if period else seconds - start
        return rate * (0 <= elapsed < duration)

    return find_rate


def slow_host(rate=300 * PER_HOUR, free=42_000, part="volume", settings="", **fields):
    writers = {"recorder": Writer(part, rate, size=1_000, **fields), "wiki": Writer(size=9_000)}
    return DiskHost(60 * GIB, free, writers, settings=settings)


@pytest.mark.parametrize("step", [20 * MINUTE, 3 * HOUR])
def test_steady_writer_is_reported_two_days_a_day_and_hours_before_its_stop(step):
    host = slow_host().run(5.2 * DAY, step)
    ((stopped, _),) = host.stops
    warnings = host.reported(*WARNINGS)
    assert [(stopped - seconds) / HOUR for seconds, _ in warnings] == pytest.approx(
        [48, 24, 3], abs=1.2
    )
    assert [data["urgent"] for _, data in warnings] == [False, False, True]
    assert warnings[0][1]["message"].startswith(
        "shop/recorder is filling the disk; evictd will reclaim disk space and, if that is not "
        "enough, stop it in about 4"
    )
    assert "adds 5Mi per minute" in warnings[0][1]["message"]


@pytest.mark.parametrize("period", [25, 40, 70])
def test_stated_rate_agrees_with_the_stated_time(period):
    rate = during(7 * period / 10, 0, 10, period)
    host = DiskHost(10 * GIB, 4_400, {"recorder": Writer("volume", rate)})
    products = []
    while not host.stops and host.harness.seconds < 10 * MINUTE:
        host.run(10)
        for item in host.harness.state.decision.forecasts:
            seconds = (item.full_time - START).total_seconds() - host.harness.seconds
            products.append(item.per_second * seconds / MIB / host.free)
    assert products
    assert products == pytest.approx([1] * len(products), rel=0.1)


@pytest.mark.parametrize("part", ["volume", "logs", "large"])
def test_protected_writer_is_reported_until_the_disk_is_full(part):
    host = slow_host(part=part, protected=True).run(7 * DAY, HOUR)
    assert not host.stops
    first, day, hours, full = host.messages(*WARNINGS)
    assert first.startswith("shop/recorder is filling the disk; disk space runs low in about 4")
    assert "not stop it because it is protected" in first
    assert "the disk will be full in about 24 h" in day or "full in about 23 h" in day
    assert "the disk will be full in about" in hours
    assert full.startswith("The disk is full, so writes fail: nodefs.available is ")


def test_writer_that_is_not_opted_in_is_named_with_its_entry():
    host = slow_host(settings="candidates: labelled\nlastResort: evict\n")
    host.writers["wiki"].fields["labelled"] = True
    host.run(5.3 * DAY, HOUR)
    entry = 'add `"shop/recorder": {priority: normal}` to `workloads`'
    assert not host.stops
    assert entry in host.messages("DiskFilling")[0]
    confirmed = host.messages("NothingLeftToEvict")[-1]
    assert f"but it is not opted in; to let evictd stop it, {entry}" in confirmed
    assert "rotected" not in confirmed


def test_unattributed_growth_is_reported_with_the_time_left_and_stops_nothing():
    writers = {"wiki": Writer(size=200, rate=1 * PER_DAY)}
    host = DiskHost(100 * GIB, 14_000, writers, outside=1_000 * PER_DAY).run(15 * DAY, HOUR)
    assert not host.stops
    warnings = host.reported(*WARNINGS)
    assert [14 * 24 - seconds / HOUR for seconds, _ in warnings] == pytest.approx(
        [12.2 * 24, 24, 3, 1], abs=2
    )
    assert warnings[0][1]["message"].startswith("Something other than a measured workload is")
    (at_threshold,) = host.messages("NothingLeftToEvict")
    assert "nothing will be left in about 10 days" in at_threshold


def test_nightly_backups_that_are_never_deleted_are_reported():
    host = slow_host(during(5_000 * PER_HOUR, 2 * HOUR, HOUR, DAY)).run(7 * DAY, HOUR / 2)
    (seconds, data), *_ = host.reported(*WARNINGS)
    assert data["pod"]["name"] == "recorder"
    assert seconds < 7 * DAY + 2 * HOUR - DAY


def test_writer_that_works_only_by_day_is_reported_once_per_level():
    host = slow_host(during(500 * PER_HOUR, 8 * HOUR, 14 * HOUR, DAY)).run(5.6 * DAY, HOUR / 2)
    assert host.stops[0][0] - host.reported(*WARNINGS)[0][0] > DAY
    assert len(host.reported(*WARNINGS)) <= 3


def test_nightly_temporary_file_is_not_blamed_for_steady_growth():
    write, delete = (during(2, start, HOUR / 2, DAY) for start in (2 * HOUR, 2.5 * HOUR))
    host = slow_host()
    host.writers["backup"] = Writer(rate=lambda seconds: write(seconds) - delete(seconds))
    warnings = host.run(4 * DAY, 10 * MINUTE).reported(*WARNINGS)
    assert [data["pod"]["name"] for _, data in warnings] == ["recorder"] * 2


def test_workload_is_not_blamed_for_what_another_writes_to_their_volume():
    host = DiskHost(
        4 * GIB, 1_400, {"a-reader": Writer(), "writer": Writer(rate=5, protected=True)}
    )
    host.shared = True
    assert {data["pod"]["name"] for _, data in host.run(200).reported(*WARNINGS)} == {"writer"}


def test_inodes_are_reported_like_space():
    writers = {"cache": Writer(rate=300 * PER_HOUR, protected=True)}
    host = DiskHost(60 * GIB, 20_000, writers, inodes=True).run(3 * DAY, HOUR)
    first, *_, full = host.messages(*WARNINGS)
    assert first.startswith("shop/cache is using up the inodes; inodes run low in about")
    assert full.startswith("No inode is left")


def test_flood_is_reported_before_the_threshold_and_when_the_disk_is_full():
    writers = {"proxy": Writer("logs", during(5, 300, DAY), protected=True)}
    host = DiskHost(4 * GIB, 1_400, writers).run(15 * MINUTE)
    (early, data), (_, full) = host.reported(*WARNINGS)
    assert early < host.reported("EvictionThresholdMet")[0][0]
    assert data["urgent"]
    assert "adds 5Mi per second" in data["message"]
    assert "shop/proxy wrote" in full["message"]
    assert not [text for text in host.messages("NothingLeftToEvict") if "burst" in text]
    assert not host.harness.state.decision.forecasts


@pytest.mark.parametrize(
    ("free", "rate"),
    [
        pytest.param(3_000, 0, id="low but steady"),
        pytest.param(
            6_150, during(0.05, HOUR, 10 * MINUTE), id="a little just above the threshold"
        ),
        pytest.param(42_000, during(10, HOUR, 35 * MINUTE), id="fast download"),
        pytest.param(42_000, during(1.5, 10 * HOUR, 4 * HOUR), id="slow download"),
        pytest.param(5_000, during(3, HOUR, 10 * MINUTE), id="download on a low disk"),
    ],
)
def test_no_warning(free, rate):
    host = slow_host(rate, free, protected=True).run(DAY, 2 * MINUTE)
    assert host.messages(*WARNINGS) == []


def rotate(host, days):
    for _ in range(days):
        host.run(DAY, HOUR / 2).writers["recorder"].size = 1_000
    return host


def test_rotated_log_is_not_reported():
    assert rotate(slow_host(100 * PER_HOUR, 20_000, "logs"), 5).messages(*WARNINGS) == []


def test_rotated_log_near_the_threshold_is_not_reported_once_its_cycle_is_known():
    host = rotate(slow_host(100 * PER_HOUR, 10_000, "logs"), 8)
    assert max(seconds for seconds, _ in host.reported(*WARNINGS)) < 2 * DAY


def test_same_incident_is_reported_again_after_a_cleanup():
    host = slow_host().run(4.6 * DAY, HOUR)
    host.writers["recorder"].size, host.events = 1_000, []
    host.run(5.2 * DAY, HOUR)
    assert host.stops[0][0] - host.reported(*WARNINGS)[0][0] > 1.5 * DAY


def test_history_survives_a_restart():
    host = slow_host().run(2.9 * DAY, HOUR)
    host.restart_evictor()
    assert len(host.run(4 * HOUR, HOUR).messages(*WARNINGS)) == 1


def test_observe_mode_warns_too():
    (text, *_) = slow_host(settings="mode: observe\n").run(4 * DAY, HOUR).messages(*WARNINGS)
    assert text.startswith("shop/recorder is filling the disk; evictd would ")
    assert "but is not in act mode" in text


def test_kubelet_profile_does_not_warn():
    host = slow_host(settings="profile: kubelet\n", protected=True).run(7 * DAY, 6 * HOUR)
    assert (host.free, host.messages(*WARNINGS)) == (0, [])


def test_log_that_will_be_truncated_is_reported_once():
    host = DiskHost(4 * GIB, 900, {"app": Writer("logs", 5)}, settings=TRUNCATION).run(HOUR / 2)
    (text,) = host.messages(*WARNINGS)
    assert "evictd will truncate its log instead of stopping it" in text
    assert f"{ROTATION_ADVICE}. Truncation {TRUNCATION_EFFECTS}" in text
    assert host.messages("ReclaimFinished")[0].endswith(AFTER_TRUNCATION)


@pytest.mark.parametrize(("rotates", "keep"), [(True, ""), (False, "'a, b'")])
def test_no_truncation_is_expected_of_a_rotated_log_or_a_suspended_step(rotates, keep):
    settings = f"reclaim: {{truncateLogs: {{enabled: true, keep: [{keep}]}}}}\n"
    writers = {"app": Writer("logs", 5, has_log_rotation=rotates)}
    text = DiskHost(4 * GIB, 900, writers, settings=settings).run(2 * MINUTE).messages(*WARNINGS)[0]
    assert "if that is not enough, stop it" in text
    assert (ROTATION_ADVICE in text) is not rotates


def test_replica_of_a_service_whose_log_is_kept_is_not_expected_to_be_truncated():
    settings = "reclaim: {truncateLogs: {enabled: true, keep: [shop/app]}}\n"
    writers = {"app-2": Writer("logs", 5, service="app")}
    text = DiskHost(4 * GIB, 900, writers, settings=settings).run(2 * MINUTE).messages(*WARNINGS)[0]
    assert "if that is not enough, stop it" in text


def test_stopped_writer_leaves_no_unattributed_warning():
    host = DiskHost(4 * GIB, 1_400, {"app": Writer("logs", 5)}).run(20 * MINUTE)
    assert len(host.stops) == 1
    assert [data["pod"]["name"] for _, data in host.reported(*WARNINGS)] == ["app"]
    assert host.messages("NothingLeftToEvict") == []


def run_with_scan_delay(writers, free, scan_seconds, **options):
    host = DiskHost(4 * GIB, free, {"db": Writer(size=10), **writers}, **options)
    host.scan_seconds = scan_seconds
    return host.run(4 * MINUTE)


@pytest.mark.parametrize("settings", ["", TRUNCATION])
@pytest.mark.parametrize(("scan_seconds", "free"), [(10, 545), (20, 700), (90, 700)])
def test_log_flood_is_not_called_unattributed_between_scans(settings, scan_seconds, free):
    writers = {"app": Writer("logs", 4.5, protected=True)}
    host = run_with_scan_delay(writers, free, scan_seconds, settings=settings)
    assert host.reclaims
    assert {data["pod"]["name"] for _, data in host.reported("DiskFilling")} <= {"app"}


@pytest.mark.parametrize("scan_seconds", [5, 10, 40])
def test_unattributed_flood_is_reported_before_the_threshold(scan_seconds):
    host = run_with_scan_delay({}, 1_000, scan_seconds, outside=during(4.5, 60, DAY))
    ((seconds, data),) = host.reported("DiskFilling")
    assert data["pod"]["name"] == "unattributed"
    assert seconds < host.reported("EvictionThresholdMet")[0][0]
