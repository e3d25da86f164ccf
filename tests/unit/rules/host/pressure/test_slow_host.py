"""Late samples, listings and stops neither end steering nor cost a bystander."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import DefaultHost, bump, flat, leak, ramp
from tests.unit.workers.evictor.harnesses.listed_host import host_with, steered

from evictd.rules.host.selection.cause.delays import DELAY_SECONDS_MAX

LOW = {"batch": {"priority": -100}}


class SlowHost(DefaultHost):
    """A host whose list of workloads can be incomplete, and whose evictions do not finish."""

    is_complete = True
    listed_seconds = None

    def _observe(self, **fields):
        return super()._observe(
            pods_complete=self.is_complete, listed_uptime_seconds=self.listed_seconds, **fields
        )

    def run_unanswered(self, until):
        """Sample every second, and return the victims."""
        victims = []
        while self.harness.seconds < until:
            result = self._sample(1)
            victims += result.victims
            assert "NothingLeftToEvict" not in [data["reason"] for data in result.event_data]
        return victims


def test_time_without_samples_does_not_count_toward_the_end_of_steering():
    host = host_with({"app": bump(ramp(50, 1_600, 60, 100), -750, 200, 1_000)})
    host.run(170, 1)
    assert steered(host) == ["app"]
    host.run(230, 60)
    assert steered(host) == ["app"]
    host.run(241, 1)
    assert steered(host) == []


@pytest.mark.parametrize("outside", [ramp(0, 700, 30, 100), ramp(0, 700, 99, 1)])
@pytest.mark.parametrize("is_listed_again", [True, False])
def test_growth_that_an_incomplete_list_may_hide_evicts_nothing_at_first(outside, is_listed_again):
    curves = {"web": flat(900), "batch": flat(3_000)}
    host = SlowHost(1_300, curves, LOW, outside=outside)
    host.run(20, 1)
    host.is_complete = False
    assert host.run_unanswered(150) == []
    host.is_complete = is_listed_again
    assert host.run(151 if is_listed_again else 101 + DELAY_SECONDS_MAX, 1) == ["batch"]


@pytest.mark.parametrize("is_complete", [True, False])
def test_only_the_first_listing_after_the_breach_is_awaited(is_complete):
    host = SlowHost(
        1_300, {"web": flat(900), "batch": flat(3_000)}, LOW, outside=ramp(0, 700, 30, 1)
    )
    host.run(29, 1)
    host.is_complete = is_complete
    host.listed_seconds = host.harness.now.boot_seconds
    assert host.run_unanswered(35) == []
    host.listed_seconds += 3
    assert host.run(36, 1) == ["batch"]


@pytest.mark.parametrize(("growth", "victims"), [(400, []), (2_000, ["web"])])
def test_candidate_is_a_known_cause_unless_a_step_outside_dwarfs_its_growth(growth, victims):
    curves = {"web": ramp(900, growth, 20, 10)}
    host = SlowHost(4_700 + growth, curves, outside=ramp(0, 4_000, 30, 1))
    host.run(29, 1)
    host.listed_seconds = host.harness.now.boot_seconds
    assert host.run_unanswered(32) == victims


def test_named_cause_is_evicted_although_the_list_is_incomplete():
    host = SlowHost(1_500, {"web": leak(900, 10, 30, 1), "batch": flat(300)}, LOW)
    host.is_complete = False
    assert host.run(101, 1) == ["web"]


def test_nothing_yields_to_a_cause_that_is_slow_to_stop():
    host = SlowHost(2_100, {"web": ramp(900, 1_300, 30, 70), "batch": flat(900)}, LOW)
    assert host.run_unanswered(100) == ["web"]
    assert "batch" not in host.run_unanswered(95 + DELAY_SECONDS_MAX)
    assert host.run(105 + DELAY_SECONDS_MAX, 1) == ["batch"]
