"""A container's name in the configuration protects it, and has no other effect."""

from datetime import UTC, datetime

import pytest
from msgspec import structs
from tests.unit.runtimes.docker.listings import add_service, configure, list_pods

from evictd.config.validation.patterns import match_warnings
from evictd.core.disk.keep_entries import keeps_container
from evictd.core.effects import StopResult
from evictd.core.workloads.identity import identify_stopped
from evictd.interfaces.views.configuration.running_configuration import describe_missed_workloads
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.docker.reclaim import log_truncation
from evictd.runtimes.settings import build_settings_lookup
from evictd_schemas import Observation, PodReference, Stopped


@pytest.fixture
def shop(double):
    add_service(double, "1", "db")
    add_service(double, "2", "app")
    double.add("3", "solo")
    return double


def observe(*pods, **fields):
    return Observation(node="edge", time=datetime.now(UTC), signals={}, pods=pods, **fields)


@pytest.mark.parametrize("protection", ["{protect: true}", "{enable: false}"])
@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(("container", "name"), [("shop-db-1", "shop/db"), ("solo", "_/solo")])
async def test_name_protects_at_any_position(shop, protection, order, container, name):
    entries = [f"{container}: {protection}", "'*': {protect: false}"][::order]
    text = f"workloads: {{{', '.join(entries)}}}"
    pods = await list_pods(shop, text)
    assert [key for key, pod in pods.items() if pod.protected] == [name]
    assert [*match_warnings(configure(text), observe(*pods.values()))] == []

    pod, settings_for = pods[name], build_settings_lookup(configure(text))
    docker = DockerRuntime(Engine(shop.address), settings_for=settings_for)
    target = PodReference(namespace=pod.namespace, name=pod.name, uid=pod.uid)
    outcome = await docker.stop(target, 0)
    await docker.close()
    assert outcome.result is StopResult.REFUSED


@pytest.mark.parametrize("protects", [True, False])
async def test_other_keys_do_not_apply(shop, protects):
    keys = f"protect: {str(protects).lower()}, priority: low, restartAbove: 100Mi, group: a"
    unlisted = (await list_pods(shop))["shop/db"]
    listed = (await list_pods(shop, f"workloads: {{shop-db-1: {{{keys}}}}}"))["shop/db"]
    assert listed == structs.replace(unlisted, protected=protects, has_own_entry=protects)


async def test_name_keeps_a_log(shop):
    engine = Engine(shop.address)
    pods = await log_truncation.identify_log_owners(engine)
    await engine.close()
    assert [pod.name for pod in pods.values() if keeps_container("shop-db-1", pod)] == ["db"]


@pytest.mark.parametrize(
    ("text", "ending"),
    [
        ("workloads: {shop-db-1: {priority: low}}", "no effect; write shop/db"),
        ("workloads: {shop/shop-db-1: {}}", "no effect; write shop/db"),
        ("workloads: {app: {dependsOn: [shop-db-1]}}", "no effect; write shop/db"),
        ("lastResortExclude: [shop-db-1]", "no effect; write shop/db"),
        (
            "workloads: {shop-db-1: {protect: true, restartAbove: 1Gi}}",
            "restartAbove; write shop/db",
        ),
        ("workloads: {shop-db-*: {protect: true}}", "protects nothing; did you mean shop/db?"),
        ("workloads: {shop/bd: {protect: true}}", "protects nothing; did you mean shop/db?"),
        ("workloads: {shop/*: {}, db: {protect: true}}", "matches first; move this entry up"),
        ("reclaim: {truncateLogs: {enabled: true, keep: [shop/bd]}}", "did you mean shop/db?"),
    ],
)
async def test_check_and_status_give_the_remedy(shop, text, ending):
    observation = observe(*(await list_pods(shop, text)).values())
    [(_, checked)] = match_warnings(configure(text), observation)
    [shown] = describe_missed_workloads(configure(text), observation)
    assert checked.endswith(ending)
    assert shown.endswith(checked)


@pytest.mark.parametrize("key", ["shop-db-1", "shop/db"])
def test_status_is_quiet_about_a_stopped_workload_or_an_incomplete_list(key):
    configuration = configure(f"workloads: {{{key}: {{protect: true}}}}")
    record = Stopped(uid="1", time=datetime.now(UTC), runtime_name="shop-db-1")
    stopped = [identify_stopped("shop/db", record)]
    assert len([*describe_missed_workloads(configuration, observe())]) == 1
    assert not [*describe_missed_workloads(configuration, observe(), stopped)]
    assert not [*describe_missed_workloads(configuration, observe(pods_complete=False))]


async def test_protection_of_all_other_workloads_gets_no_warning(shop):
    text = 'workloads: {db: {}, "*": {protect: true}}'
    observation = observe(*(await list_pods(shop, text)).values())
    assert not list(match_warnings(configure(text), observation))
