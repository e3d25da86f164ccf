"""A disk victim gets its own stop timeout, up to half of the time until the disk is full."""

import pytest
from tests.unit.workers.evictor.harnesses.disk_host import DiskHost, Writer

GI = 1_024


class SlowStops(DiskHost):
    """A host whose victims keep writing for as long as their latest request allows."""

    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self.asked = []
        """The time, target and grace period of every published request."""

    def _stop(self, request):
        assert request.spec.type == "Hard"
        spec = request.spec
        self.asked.append((self.seconds, spec.target.pod.name, spec.grace_period_seconds))

    def run_until_asked(self):
        while not self.asked:
            assert self.free > 0
            self.run(1, step=1)
        return self

    @property
    def grace_periods(self):
        return [seconds for _, _, seconds in self.asked]


def host_with_writer(rate, timeout, *, inodes=False, **fields):
    """Return a host whose threshold is 10Gi, once it has asked its only writer to stop."""
    writer = Writer(rate=rate, termination_grace_period_seconds=timeout, **fields)
    capacity = (200 if inodes else 100) * GI
    return SlowStops(capacity, 11 * GI, {"store": writer}, inodes=inodes).run_until_asked()


@pytest.mark.parametrize("inodes", [False, True])
@pytest.mark.parametrize("timeout", [3, 60, 120])
def test_steady_writer_gets_its_whole_timeout(timeout, inodes):
    host = host_with_writer(20, timeout, inodes=inodes)
    host.run(timeout, step=1)
    assert host.grace_periods == [timeout]


def test_falling_below_half_of_the_threshold_does_not_kill():
    writer = Writer(rate=5, termination_grace_period_seconds=120)
    host = SlowStops(100 * GI, 4 * GI, {"store": writer}).run_until_asked()
    host.run(60, step=1)
    assert host.grace_periods == [120]


def test_long_timeout_is_limited_to_half_of_the_time_until_the_disk_is_full():
    host = host_with_writer(20, 3_600)
    half_seconds = host.free / 20 / 2
    host.run(half_seconds, step=1)
    assert host.grace_periods == [pytest.approx(half_seconds, abs=1)]


@pytest.mark.parametrize("is_own_flood", [False, True])
@pytest.mark.parametrize("is_timeout_known", [False, True])
def test_flood_ends_the_grace_period_before_the_disk_is_full(is_own_flood, is_timeout_known):
    host = host_with_writer(20, 120, has_default_grace_period=not is_timeout_known)
    flooder = host.writers["store"] if is_own_flood else host.outside
    flooder.rate = lambda _seconds: 200
    began, seconds_until_full = host.seconds, host.free / 220

    host.run(25, step=1)

    end = min(time + seconds for time, _, seconds in host.asked if seconds is not None)
    assert 0.4 * seconds_until_full < end - began < 0.7 * seconds_until_full


def test_engine_default_applies_while_the_disk_lasts():
    host = host_with_writer(20, 10, has_default_grace_period=True)
    host.run(60, step=1)
    assert host.grace_periods == [None]


def test_using_the_time_is_no_failure_but_exceeding_it_is():
    host = host_with_writer(20, 120)
    host.run(135, step=1)
    assert not host.harness.state.evictions.failures
    host.run(10, step=1)
    assert list(host.harness.state.evictions.failures) == ["shop/store"]


def test_restarted_evictor_keeps_the_grace_period():
    host = host_with_writer(20, 120)
    host.run(40, step=1).restart_evictor()
    host.run(70, step=1)
    assert set(host.grace_periods) == {120}
    assert not host.harness.state.evictions.failures


def test_memory_pressure_leaves_a_disk_victim_the_hard_grace_period():
    host = host_with_writer(20, 120)
    host.run(30, step=1)
    results = [host.harness.observe("10Mi", after=1) for _ in range(3)]
    requests = [request for result in results for request in result.requests]
    assert [request.spec.grace_period_seconds for request in requests] == [10]


def test_rest_of_the_group_gets_its_own_timeout():
    writers = {
        "store": Writer(rate=20, termination_grace_period_seconds=60, group="stack"),
        "index": Writer(termination_grace_period_seconds=90, group="stack"),
    }
    host = DiskHost(100 * GI, 11 * GI, writers).run(200, step=1)
    given = {item.spec.target.pod.name: item.spec.grace_period_seconds for item in host.requests}
    assert given == {"store": 60, "index": 90}
