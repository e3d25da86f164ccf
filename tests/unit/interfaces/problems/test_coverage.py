"""Settings that no longer fit the running services, from the evictor's samples to the list."""

import pytest

from evictd.config import load_text, rules_of
from evictd.interfaces.problems import NodeState, find_problems
from evictd.interfaces.problems.coverage import list_unlisted_services
from evictd.interfaces.simulation.clock import VirtualTime
from evictd_schemas import Observation, Pod, SignalReading
from lab.incidents.pipeline import RestartablePipeline

ACT = "mode: act\nworkloads: {shop/db: {protect: true}}\n"
LAST_RESORT = f"{ACT}lastResort: evict\n"


def pod(name, **fields):
    namespace, _, own_name = name.partition("/")
    return Pod(namespace=namespace, name=own_name, uid=f"{namespace}-{own_name}", **fields)


APP, DB = pod("shop/app", labelled=True), pod("shop/db", protected=True)
RENAMED = pod("store/app"), pod("store/main", image="postgres:17")


class Host:
    def __init__(self, settings):
        rules = rules_of(load_text(settings, "test").configuration, "vps")
        self.time, self.pipeline = VirtualTime(), RestartablePipeline(rules, lambda *_: None)

    def run(self, seconds, pods, **fields):
        signals = {"memory.available": SignalReading(available=3 << 30, capacity=4 << 30)}
        for _ in range(seconds // 10):
            self.time.advance(self.time.seconds + 10)
            now = self.time.now
            sample = Observation(
                node="vps",
                time=now.utc,
                sequence=int(now.boot_seconds),
                signals=signals,
                pods=pods,
                **fields,
            )
            self.pipeline.observe(sample, now)
        return NodeState(node="vps", time=now.utc, decision=self.pipeline.evictor_state.decision)


@pytest.mark.parametrize(
    ("settings", "pods", "expected"),
    [
        (ACT, (APP, DB), []),
        (ACT, (), []),
        (ACT, RENAMED, ["NoCandidates vps"]),
        (ACT, (DB,), ["NoCandidates vps"]),
        (ACT, (pod("shop/db", protected=True, evict_processes=True),), []),
        (ACT, (DB, pod("shop/app", restart_above="1Gi")), []),
        (ACT, (pod("shop/web", runtime="kubernetes"),), []),
        ("mode: observe", RENAMED, []),
        (LAST_RESORT, RENAMED, ["DataStoreExposed store/main"]),
        (LAST_RESORT, (pod("store/db"), pod("store/db-backup")), ["DataStoreExposed store/db"]),
        (LAST_RESORT, (DB, *RENAMED), []),
        (f"{LAST_RESORT}lastResortExclude: [store/main]", RENAMED, []),
    ],
)
def test_gap_is_a_problem_once_it_outlasts_a_deployment(settings, pods, expected):
    host = Host(settings)
    assert not find_problems(host.run(50, pods))
    assert [f"{x.code} {x.subject}" for x in find_problems(host.run(20, pods))] == expected
    assert not find_problems(host.run(10, (APP, DB)))


def test_problem_outlasts_a_restart_and_an_incomplete_list_with_its_start():
    host = Host(ACT)
    (problem,) = find_problems(host.run(70, RENAMED))
    assert "`evictd init --update`" in problem.remedy
    host.pipeline.restart(host.time.now, is_crash=True)
    assert find_problems(host.run(10, (), pods_complete=False)) == (problem,)
    assert find_problems(host.run(10, RENAMED)) == (problem,)


def test_lasting_unlisted_service_is_only_a_note():
    job = pod("_/sad_pike", runtime_name="sad_pike", lacks_restart_policy=True)
    replicas = (pod(f"photos/web-{number}", service="web") for number in (1, 2))
    host, pods = Host(ACT), (APP, DB, job, *replicas)
    assert not list_unlisted_services(host.run(290, (*pods, pod("shop/migrate"))))
    state = host.run(20, pods)
    assert (list_unlisted_services(state), find_problems(state)) == (("photos/web",), ())
