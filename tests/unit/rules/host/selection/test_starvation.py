"""A starved workload gets only its cause evicted, and otherwise is only reported."""

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.default_host import (
    HARD,
    HOUR,
    MIB,
    DefaultHost,
    flat,
    leak,
    ramp,
)

from evictd.core.signals.names import PSI_STARVED
from evictd.core.text.plain_words import describe_evicted
from evictd.core.usage.starvation import build_reading

PROTECTED = {"protected": True}
JOB = ramp(10, 4_000, 600, 20)


class StarvingHost(DefaultHost):
    """`sufferer` is starved 80% of the time between the two times of `period`."""

    def __init__(self, curves, fields=None, *, period=(615, HOUR), sufferer="db", **options):
        curves = {"db": flat(500), "idle": flat(3_000), **curves}
        fields = {"db": PROTECTED, "idle": {"priority": -1_000}, **(fields or {})}
        super().__init__(options.pop("free", 8_000), curves, fields, **options)
        self._period, self._sufferer = period, sufferer

    def _build_pod(self, name, usage, seconds):
        pod = super()._build_pod(name, usage, seconds)
        if name != self._sufferer or not self._period[0] <= seconds < self._period[1]:
            return pod
        memory = structs.replace(pod.stats.memory, starved_percent=80)
        return structs.replace(pod, stats=structs.replace(pod.stats, memory=memory))

    def _observe(self, **fields):
        return super()._observe(readings={PSI_STARVED: build_reading(self.harness.pods)}, **fields)

    def run_past_onset(self, until=700):
        self.run(590, 10)
        return self.run(until, 1)

    def reports(self):
        return [
            data["message"] for _, data in self.events if data["reason"] == "NothingLeftToEvict"
        ]


def test_cause_is_evicted_within_seconds_and_both_workloads_are_named():
    host = StarvingHost({"job": JOB})
    assert (host.run_past_onset(), host.harness.seconds) == (["job"], 620)
    reason = host.requests[0].spec.reason
    assert describe_evicted("shop/job", reason, is_restart=False) == (
        "shop/job grew from 10Mi to 3.9Gi in 20 s; shop/db is starved: it waits 80% of the time "
        "for pages that were pushed out of memory; shop/job was evicted"
    )
    assert reason.annotations["restore"] == "as soon as shop/db has recovered"


def test_nothing_more_is_evicted_while_the_freed_memory_is_free():
    host = StarvingHost({"job": JOB, "other": ramp(10, 2_500, 590, 20)})
    assert host.run_past_onset() == ["job"]
    assert (host.run(900, 2), host.reports()) == (["job"], [])
    assert [data["reason"] for _, data in host.events].count("EvictionDidNotHelp") == 1


def test_second_cause_is_evicted_once_it_has_taken_the_freed_memory():
    host = StarvingHost({"job": JOB, "other": ramp(10, 4_000, 660, 20)})
    host.run_past_onset()
    assert host.run(900, 2) == ["job", "other"]


def test_memory_that_another_workload_releases_does_not_hide_a_new_cause():
    curves = {
        "leak": ramp(10, 1_500, 565, 30),
        "batch": lambda seconds: 9_000 if seconds < 590 else 10,
        "job": JOB,
    }
    host = StarvingHost(curves, {"leak": {"priority": -2_000, "restore": "never"}}, free=1_500)
    host.run(530, 10)
    assert host.run(585, 1) == ["leak"]
    assert host.harness.seconds > 555  # The starvation begins within a minute of this stop.

    assert host.run(600, 1) == ["leak"]
    assert host.run(700, 1) == ["leak", "job"]


@pytest.mark.parametrize(
    ("curves", "fields", "options"),
    [
        pytest.param({"job": ramp(10, 500, 600, 20)}, {}, {"period": (0, HOUR)}, id="small growth"),
        pytest.param({"job": ramp(10, 4_000, 10, 20)}, {}, {}, id="growth that has long fitted"),
        pytest.param({"job": JOB}, {"db": {}, "job": {"priority": 1}}, {}, id="higher priority"),
        pytest.param({"job": JOB}, {"job": PROTECTED}, {}, id="protected cause"),
        pytest.param({"job": JOB}, {}, {"sufferer": "job"}, id="its own growth"),
        pytest.param({"job": JOB}, {"db": {"depends_on": ("shop/job",)}}, {}, id="its dependency"),
        pytest.param({"job": JOB}, {}, {"period": (0, HOUR)}, id="starved before the growth"),
        pytest.param(
            {"job": JOB},
            {"db": {"depends_on": ("shop/idle",)}, "idle": {"depends_on": ("shop/job",)}},
            {},
            id="its indirect dependency",
        ),
        pytest.param(
            {"job": JOB},
            {"db": {}, "idle": {"priority": 1, "depends_on": ("shop/job",)}},
            {},
            id="dependent of higher priority",
        ),
        pytest.param(
            {"job": JOB},
            {"db": {}, "job": {"group": "a"}, "idle": {"priority": 1, "group": "a"}},
            {},
            id="group member of higher priority",
        ),
    ],
)
def test_without_a_cause_nothing_stops_and_the_workload_is_reported(curves, fields, options):
    host = StarvingHost(curves, fields, **options)
    assert host.run_past_onset() == []
    (report,) = host.reports()
    assert report.startswith(f"shop/{options.get('sufferer', 'db')} is starved: it waits 80% ")


def test_cause_that_has_not_opted_in_is_named_or_evicted_as_a_last_resort():
    settings, fields = "candidates: labelled\n", {"idle": {"labelled": True, "priority": -1}}
    host = StarvingHost({"job": JOB}, fields, settings=settings)
    assert host.run_past_onset() == []
    assert "shop/job grew from 10Mi to " in host.reports()[0]
    assert "opt it in" in host.reports()[0]
    host = StarvingHost({"job": JOB}, fields, settings=f"{settings}lastResort: evict\n")
    assert host.run_past_onset() == ["job"]


def test_workload_at_its_own_limit_is_not_starved():
    host = StarvingHost({"job": JOB}, {"db": {**PROTECTED, "limits": {"memory": 510 * MIB}}})
    assert (host.run_past_onset(), host.reports()) == ([], [])


def test_brief_starvation_evicts_nothing():
    assert StarvingHost({"job": JOB}, period=(615, 619)).run_past_onset() == []


@pytest.mark.parametrize(
    "settings",
    [
        "thresholds: [{name: workload-starved, signal: psi.workload.starved, below: 0%}]",
        "profile: kubelet",
    ],
)
def test_threshold_can_be_turned_off(settings):
    host = StarvingHost({"job": JOB}, settings=settings)
    assert (host.run_past_onset(), host.reports()) == ([], [])


def test_lasting_starvation_raises_no_score_and_does_not_hide_a_leak():
    curves = {"job": leak(10, 10, 600, 1), "idle": flat(100)}
    hosts = [StarvingHost(curves, period=(0, end), free=HARD + 1_000) for end in (HOUR, 0)]
    calm = StarvingHost({"job": ramp(10, 500, 100, 20)}, period=(0, HOUR))
    assert (calm.run(300, 5), calm.harness.state.decision.steered) == ([], ())
    assert [host.run_past_onset(800) for host in hosts] == [["job"], ["job"]]
    assert len({(host.harness.seconds, host.requests[0].spec.reason.signal) for host in hosts}) == 1


@pytest.mark.parametrize(("seconds", "reports"), [(30, 0), (200, 1)])
def test_refilling_after_the_return_of_a_victim_is_reported_only_if_it_lasts(seconds, reports):
    host = StarvingHost({"job": leak(10, 100, 600, 1)}, period=(0, 0), free=HARD + 2_000)
    assert host.run_past_onset() == ["job"]
    stopped = host.harness.seconds
    host.run(stopped + 4, 1)
    host.redeploy("job", flat(10))
    host._period = (stopped, stopped + seconds)
    assert (host.run(stopped + 120, 2), len(host.reports())) == (["job"], reports)
