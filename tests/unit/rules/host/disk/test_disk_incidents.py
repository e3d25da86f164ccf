"""Whole disk incidents: reclaim for as long as needed, stop the writer, and restore it."""

from datetime import timedelta
from itertools import pairwise

import pytest
from tests.unit.workers.evictor.harnesses.default_host import HOUR, MINUTE
from tests.unit.workers.evictor.harnesses.disk_host import TRUNCATION, DiskHost, Writer

GIB = 1_024
THRESHOLD = 409.6


def small_host(free=700, settings="", *, inodes=False, **writers):
    writers = {"db": Writer(size=900, protected=True), "idle": Writer(size=50), **writers}
    return DiskHost(4 * GIB, free, writers, settings=settings, inodes=inodes)


def names(entries):
    return [name for _, name in entries]


def test_reclaim_is_repeated_whenever_free_space_has_fallen_further():
    host = small_host(370).run(20)
    for _ in range(8):
        host.dangling += 90
        host.run(10)
    assert host.least_free >= 280
    assert len(host.messages("ReclaimFinished")) == 9


def test_image_that_becomes_unused_just_after_the_decline_is_reclaimed_soon():
    host = small_host(370).run(5 * MINUTE)
    host.outside.size += 180
    host.run(10).outside.size -= 90
    host.dangling = 90
    assert host.run(15).dangling == 0


def test_steady_disk_is_reclaimed_ever_less_often_and_reported_once():
    host = small_host(370).run(10 * MINUTE)
    pauses = [round(later - earlier) for earlier, later in pairwise(host.reclaims)]
    assert pauses[:6] == pytest.approx([5, 10, 20, 40, 60, 60], abs=5)
    assert len(host.messages("ReclaimFinished")) == len(host.messages("NothingLeftToEvict")) == 1


@pytest.mark.parametrize("is_protected", [False, True])
@pytest.mark.parametrize(("free", "rate"), [(900, 5), (450, 5), (370, 5), (370, 0.5), (200, 2)])
def test_truncated_log_flood_stops_nothing(free, rate, is_protected):
    app = Writer("logs", rate, protected=is_protected)
    host = small_host(free, TRUNCATION, app=app).run(20 * MINUTE)
    assert host.stops == []
    assert host.least_free > 50
    assert [text for text in host.messages("NothingLeftToEvict") if "shop/app" in text] == []


def test_log_is_truncated_on_a_host_without_candidates():
    host = small_host(450, f"{TRUNCATION}candidates: labelled\n", app=Writer("logs", 5))
    assert host.run(10 * MINUTE).least_free > 200


def test_log_flood_is_stopped_if_truncation_fails():
    host = small_host(450, TRUNCATION, app=Writer("logs", 5))
    host.truncation_error = "the directory is not mounted"
    assert names(host.run(5 * MINUTE).stops) == ["app"]
    assert host.least_free > 50


def test_log_flood_is_stopped_if_truncation_leaves_it_out():
    host = small_host(450, TRUNCATION, local=Writer("logs", 5)).run(5 * MINUTE)
    assert names(host.stops) == ["local"]
    assert host.least_free > 50


def test_log_flood_is_stopped_if_the_disk_would_fill_before_its_truncation():
    host = small_host(80, TRUNCATION, app=Writer("logs", 1)).run(5 * MINUTE)
    assert names(host.stops) == ["app"]
    assert host.least_free > 0


def test_volume_writer_is_stopped_beside_a_truncated_log_flood():
    host = small_host(600, TRUNCATION, app=Writer("logs", 5), worker=Writer(rate=3))
    assert names(host.run(10 * MINUTE).stops) == ["worker"]
    assert host.least_free > 0


@pytest.mark.parametrize("pause", [5, 30, 120])
def test_restarted_writer_is_stopped_again(pause):
    host = small_host(worker=Writer(rate=4))
    for stops in (1, 2, 3):
        while len(host.stops) < stops:
            assert host.run(5).free > 0
        host.run(pause).start("worker")
    assert names(host.stops) == ["worker"] * 3
    assert host.messages("NothingLeftToEvict") == []


def test_writer_of_a_deleted_file_is_stopped_and_restored_at_once_every_time():
    host = small_host(440, app=Writer("deleted", 4)).run(10 * MINUTE)
    assert len(host.stops) >= 3
    assert all(0 < start - stop <= 5.1 for (stop, _), (start, _) in zip(host.stops, host.starts))  # noqa: B905
    assert len(host.stops) - len(host.starts) <= 1
    assert "all of it to deleted files that it has open" in host.requests[0].spec.reason.message
    assert host.requests[0].spec.reason.annotations["restore"].startswith("right away if")


def stop_worker(*, inodes=False, settings="", **fields):
    worker = Writer(rate=4, **fields)
    host = small_host(settings=settings, inodes=inodes, worker=worker).run(10 * MINUTE)
    assert (names(host.stops), host.starts) == (["worker"], [])
    worker.rate = lambda _seconds: 0
    return host


def waiting_reason(host):
    return host.harness.state.decision.pending_restores[0].why


@pytest.mark.parametrize("inodes", [False, True])
def test_writer_is_restored_once_free_space_has_been_steady(inodes):
    host = stop_worker(inodes=inodes)
    assert waiting_reason(host).startswith("it needs ")
    host.writers["worker"].size, freed = 0, host.seconds
    assert waiting_reason(host.run(MINUTE)).startswith("free space must be steady for 5 min")
    ((seconds, _),) = host.run(10 * MINUTE).starts
    assert seconds - freed == pytest.approx(5 * MINUTE, abs=10)


@pytest.mark.parametrize("rate", [-0.1, 1.0], ids=["moved away", "copied"])
def test_writer_stays_stopped_while_files_are_being_moved(rate):
    host = stop_worker()
    host.outside.size -= 2_000
    host.outside.rate = lambda _seconds: rate
    assert host.run(20 * MINUTE).starts == []
    host.outside.rate = lambda _seconds: 0
    assert names(host.run(6 * MINUTE).starts) == ["worker"]


def test_ordinary_writes_of_others_do_not_delay_the_restore():
    host = stop_worker()
    host.writers["worker"].size = 0
    host.writers["db"].rate = lambda seconds: 0.5 if seconds % 60 < 30 else -0.45
    assert names(host.run(7 * MINUTE).starts) == ["worker"]


def test_cleanup_right_after_the_stop_is_not_taken_for_its_effect():
    host = small_host(worker=Writer(rate=4))
    while not host.stops:
        host.run(1, 1)
    host.run(8, 1).writers["worker"].size = 0
    assert host.run(4 * MINUTE).starts == []


def test_writer_needs_a_margin_above_the_threshold():
    host = stop_worker()
    host.outside.size -= THRESHOLD + 5 - host.free
    assert host.run(2 * HOUR, MINUTE).starts == []
    (text,) = host.messages("StillStopped")
    assert "it needs 450.6Mi of free disk space, but the disk has 414.6Mi" in text


def test_restart_of_the_evictor_does_not_skip_the_wait():
    host = stop_worker()
    host.writers["worker"].size = 0
    host.restart_evictor()
    assert host.run(4 * MINUTE).starts == []
    assert names(host.run(2 * MINUTE).starts) == ["worker"]


def test_wait_doubles_if_the_writer_fills_the_disk_again():
    host = stop_worker()
    worker = host.writers["worker"]
    worker.size, worker.rate = 0, lambda _seconds: 4
    host.run(10 * MINUTE)
    worker.size, freed = 0, host.seconds
    assert host.run(11 * MINUTE).starts[1][0] - freed == pytest.approx(10 * MINUTE, abs=10)


def test_hold_keeps_the_writer_stopped():
    host = stop_worker()
    host.harness.command("Hold", "shop/worker", until=host.harness.now.utc + timedelta(hours=1))
    host.writers["worker"].size = 0
    assert host.run(50 * MINUTE, MINUTE).starts == []
    assert names(host.run(15 * MINUTE, MINUTE).starts) == ["worker"]


def test_request_says_when_the_writer_returns_and_how_to_prevent_that():
    text = stop_worker().requests[0].spec.reason.annotations["restore"]
    assert text.startswith("once there is room and free space has been steady for 5 min. ")
    assert "`evictd hold 2h shop/worker`" in text


@pytest.mark.parametrize("options", [{"restore": "manual"}, {"settings": "profile: kubelet\n"}])
def test_writer_stays_stopped_without_a_plan(options):
    worker = Writer(rate=4, restore=options.get("restore", "auto"))
    host = DiskHost(4 * GIB, 700, {"worker": worker}, settings=options.get("settings", ""))
    assert names(host.run(5 * MINUTE).stops) == ["worker"]
    worker.size = 0
    assert host.run(HOUR, MINUTE).starts == []


@pytest.mark.parametrize("inodes", [False, True])
@pytest.mark.parametrize("walk_seconds", [20, 200])
def test_writer_of_a_volume_that_is_too_large_for_scans_is_stopped(inodes, walk_seconds):
    host = small_host(600, inodes=inodes, cache=Writer("large", 0.4, size=1_000))
    host.walk_seconds = walk_seconds
    assert names(host.run(30 * MINUTE).stops) == ["cache"]
    assert host.least_free > 100


def test_finished_import_into_a_large_volume_is_no_reason_to_stop():
    host = small_host(350, photos=Writer("large", size=1_000))
    host.walk_seconds = 20 * MINUTE
    host.run(MINUTE).writers["photos"].size += 300
    assert host.run(30 * MINUTE).stops == []


def test_large_volume_is_not_blamed_for_later_growth_outside():
    host = small_host(900, photos=Writer("large", lambda seconds: seconds < 300, size=1_000))
    host.walk_seconds, host.outside.rate = 5 * MINUTE, lambda seconds: 2 * (seconds > 400)
    assert (host.run(20 * MINUTE).stops, host.free) == ([], 0)


def test_ranking_counts_volumes():
    host = small_host(350).run(MINUTE)
    usage = {row.pod.name: row.usage >> 20 for row in host.harness.state.decision.ranking}
    assert usage == {"db": 900, "idle": 50}
