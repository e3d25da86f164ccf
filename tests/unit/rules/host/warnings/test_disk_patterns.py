"""Warnings about cycles, steps, several writers, and growth that has ended."""

from datetime import datetime

import pytest
from tests.unit.workers.evictor.harnesses.default_host import DAY, HOUR, MINUTE
from tests.unit.workers.evictor.harnesses.disk_host import TRUNCATION, DiskHost, Writer
from tests.unit.workers.evictor.harnesses.evictor import START

GIB = 1_024
ALARMS = ("DiskFilling", "DiskFull", "NothingLeftToEvict")


def write(host, writer, amount, seconds=10 * MINUTE, step=MINUTE):
    writer.rate = lambda _seconds: amount / seconds
    host.run(seconds, step)
    writer.rate = lambda _seconds: 0


def run_job(host, writer, amount, period=DAY, *, is_kept=False):
    """Wait for most of a period, write an archive, and upload it for five minutes."""
    idle = period - 18 * MINUTE
    host.run(idle - 1, idle / round(period / (3 * HOUR))).run(2 * MINUTE - 1, MINUTE)
    write(host, writer, amount)
    host.run(5 * MINUTE - 1, MINUTE)
    writer.size -= 0 if is_kept else amount
    host.run(1, MINUTE)


def backup_host(owner, free, daily=5, capacity=80 * GIB):
    writers = {
        "backup": Writer(size=100, protected=owner == "protected"),
        "db": Writer(rate=daily / DAY, size=2_000, protected=True),
    }
    host = DiskHost(capacity, free, writers)
    return host, host.outside if owner == "host" else writers["backup"]


@pytest.mark.parametrize("daily", [5, 300])
@pytest.mark.parametrize(
    ("owner", "size"),
    [("candidate", 14), ("host", 14), ("protected", 19), ("host", 19)],
)
def test_nightly_archive_is_quiet_from_the_third_night_until_it_is_too_large(owner, size, daily):
    host, writer = backup_host(owner, 24 * GIB, daily)
    for night in range(5):
        run_job(host, writer, size * GIB + 50 * night)
    assert [data for seconds, data in host.reported(*ALARMS) if seconds > 2.5 * DAY] == []
    assert not host.stops
    host.events.clear()
    run_job(host, writer, 24 * GIB)
    assert host.reported(*ALARMS)


def test_archive_that_is_no_longer_deleted_is_reported():
    host, writer = backup_host("protected", 24 * GIB)
    for _ in range(3):
        run_job(host, writer, 19 * GIB)
    host.events.clear()
    run_job(host, writer, 19 * GIB, is_kept=True)
    assert len(host.run(8 * HOUR, HOUR / 2).reported("NothingLeftToEvict")) == 1


@pytest.mark.parametrize("days", [1, 2, 3, 5, 7])
@pytest.mark.parametrize(("owner", "spare"), [("candidate", 2_000), ("host", 700)])
def test_step_that_will_not_fit_is_announced_after_the_one_before(days, owner, spare):
    host, writer = backup_host(owner, (16 + 5 * 4) * GIB + spare, capacity=160 * GIB)
    for _ in range(5):
        run_job(host, writer, 4 * GIB, days * DAY, is_kept=True)
    assert not any(data["urgent"] for _, data in host.reported(*ALARMS))
    _, data = host.reported(*ALARMS)[0]
    expected = (datetime.fromisoformat(data["expectedTime"]) - START).total_seconds()
    assert expected / DAY == pytest.approx(6 * days, abs=0.2)
    assert "4Gi in one step every" in data["message"]
    run_job(host, writer, 4 * GIB, days * DAY, is_kept=True)
    assert [pod["name"] for pod in data.get("victims", ())] == [name for _, name in host.stops]


@pytest.mark.parametrize("count", [2, 6, 12])
@pytest.mark.parametrize("service", ["runner", ""])
def test_stop_of_writers_that_fill_a_disk_together_is_announced(count, service):
    writers = {
        f"runner-{number}": Writer(rate=600 / HOUR / count, size=100, service=service)
        for number in range(1, count + 1)
    }
    host = DiskHost(80 * GIB, 30 * GIB, writers).run(37 * HOUR, HOUR)
    warnings = [data for _, data in host.reported(*ALARMS)]
    assert [data["urgent"] for data in warnings] == [False, False, True]
    assert not host.stops
    assert {len(data["victims"]) for data in warnings} == {len(host.run(HOUR, 300).stops)}
    if service:
        assert warnings[0]["message"].startswith("shop/runner is filling the disk; evictd will ")
        assert "adds 10Mi per minute" in warnings[0]["message"]


@pytest.mark.parametrize("owner", ["protected", "host"])
def test_stop_of_a_lesser_writer_is_announced(owner):
    host, writer = backup_host(owner, 30 * GIB)
    writer.rate = lambda _seconds: 400 / HOUR
    host.writers["app"] = Writer(rate=200 / HOUR, size=1)
    host.run(40 * HOUR, HOUR)
    assert "stop shop/app instead" in host.messages("DiskFilling")[0]
    assert [name for _, name in host.stops] == ["app"]


@pytest.mark.parametrize("seconds", [60, 200, 900])
def test_forecast_ends_with_a_log_flood_and_never_turns_into_a_stop(seconds):
    host = DiskHost(4 * GIB, 1_400, {"app": Writer("logs")}, settings=TRUNCATION).run(300, 30)
    write(host, host.writers["app"], 930, seconds, 5)
    assert not host.run(25).harness.state.decision.forecasts
    assert [data["outcome"] for _, data in host.run(120).reported(*ALARMS)] == ["Truncate"]


def test_no_forecast_follows_the_stop_of_the_writer():
    host = DiskHost(4 * GIB, 1_400, {"app": Writer(rate=5), "db": Writer(rate=0.001)})
    while not host.stops:
        host.run(5)
    assert not any(host.run(5).harness.state.decision.forecasts for _ in range(40))


def test_replica_that_writes_alone_is_named():
    writers = {f"db-{n}": Writer(rate=rate, service="db") for n, rate in ((1, 0.01), (2, 5))}
    (message,) = DiskHost(4 * GIB, 1_400, writers).run(180).messages("DiskFilling")
    assert message.startswith("shop/db-2 is filling the disk")
