"""A Coolify application keeps its name, entry and history when it is deployed again."""

from datetime import UTC, datetime

import pytest
from tests.unit.runtimes.docker.coolify import NEW, OLD, UUID, DeployedHost, deploy
from tests.unit.runtimes.docker.listings import configure, list_pods
from tests.unit.workers.evictor.harnesses.default_host import DAY, flat, leak, ramp
from tests.unit.workers.evictor.harnesses.evictor import NODE

from evictd.config import load_text
from evictd.config.validation.patterns import match_warnings
from evictd.config.workload_entries import find_entry
from evictd.core.protocol.holds import is_covered
from evictd.core.workloads.identity import is_started_again, refers_to
from evictd.interfaces.operations.name_lookup import resolve_container
from evictd.interfaces.views.configuration.suggested_entries import suggest_entries
from evictd_schemas import Observation, OperatorCommand, PodReference, Stopped

APP = f"{UUID}/{UUID}"
NOW = datetime(2026, 9, 8, tzinfo=UTC)


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        (OLD, "application", UUID),
        (NEW, "application", UUID),
        ("shop-api-20260908T141530", "application", "shop-api"),
        (f"{UUID}-pr-7", "application", None),
        (f"{UUID}-pr-7-101500123456", "application", f"{UUID}-pr-7"),
        (UUID, "application", None),
        (f"{UUID}-996100123456", "application", None),
        (f"{UUID}-1015001234567", "application", None),
        (OLD, "database", None),
        (OLD, None, None),
    ],
)
async def test_only_a_generated_suffix_is_removed(double, name, kind, expected):
    deploy(double, "1", name, kind=kind)
    ((key, pod),) = (await list_pods(double)).items()
    assert (key, pod.service) == (f"{UUID}/{expected or name}", expected or name)


async def test_services_previews_and_databases_stay_apart(double):
    services = ("web", "db", "web-pr-7", "shard-000000000001", "shard-000000000002")
    for number, service in enumerate(services):
        deploy(double, str(number), f"{service}-{NEW}", service)
    deploy(double, "9", "p0stgres", project="p0stgres", kind="database")
    pods = await list_pods(double, f"workloads: {{db-{OLD}: {{protect: true}}}}")
    assert {pod.service: pod.protected for pod in pods.values()} == {
        name: name == "db" for name in (*services, "p0stgres")
    }


@pytest.mark.parametrize("state", ["running", "exited"])
async def test_new_deployment_has_the_entry_at_once_and_the_name_once_it_is_alone(double, state):
    settings = f"workloads: {{{APP}: {{priority: 7}}}}"
    deploy(double, "2", OLD)
    double.listing[0]["State"] = state
    deploy(double, "1", NEW)
    pods = await list_pods(double, settings)
    assert list(pods) == [APP] * (state == "running") + [f"{UUID}/{NEW}"]
    assert {(pod.service, pod.priority) for pod in pods.values()} == {(UUID, 7)}
    new = pods[f"{UUID}/{NEW}"]
    assert not is_started_again(APP, Stopped(uid="old", time=NOW), new)
    double.listing.pop()
    renamed = (await list_pods(double, settings))[APP]
    assert refers_to(PodReference(namespace=UUID, name=NEW, uid=new.uid), renamed)


@pytest.mark.parametrize("key", [f"{UUID}/{OLD}", OLD, f"{UUID}/{UUID}-*"])
async def test_full_name_keeps_matching_its_container(double, key):
    deploy(double, "1", OLD)
    deploy(double, "2", "worker", project="shop", kind=None)
    entries = f"'{key}': {{priority: 7}}, worker: {{dependsOn: [{UUID}/{OLD}]}}"
    pods = await list_pods(double, f"workloads: {{{entries}}}")
    pod, name = pods[APP], f"{UUID}/{OLD}"
    assert (pod.priority, pod.labelled, pods["shop/worker"].depends_on) == (7, True, (APP,))
    assert is_covered(OperatorCommand(verb="Hold", target=key), pod)
    assert resolve_container(name, [(APP, pod)]) == APP
    assert is_started_again(name, Stopped(uid="stopped", time=NOW), pod)


@pytest.mark.parametrize("key", [f"{UUID}/{OLD}", OLD])
@pytest.mark.parametrize(
    ("keys", "is_protected", "note"),
    [
        ("protect: true", True, None),
        ("enable: false", True, None),
        ("protect: true, restartAbove: 1Gi", True, "only its protection"),
        ("priority: low", False, "none of its settings"),
    ],
)
async def test_entry_of_an_earlier_deployment_only_protects(double, key, keys, is_protected, note):
    deploy(double, "1", NEW)
    deploy(double, "2", f"{UUID}-pr-7")
    deploy(double, "3", NEW, project="similar", kind=None)
    settings = f"workloads: {{{key}: {{{keys}}}}}"
    pods = await list_pods(double, settings)
    assert [name for name, pod in pods.items() if pod.protected] == [APP] * is_protected
    assert not any(pod.labelled or pod.restart_above or pod.priority for pod in pods.values())
    observation = Observation(node=NODE, time=NOW, signals={}, pods=tuple(pods.values()))
    assert [text for _, text in match_warnings(configure(settings), observation)] == [
        f"names one deployment, and others get {note}; write {APP}"
    ] * bool(note)


@pytest.mark.parametrize("key", ["shop-api", "*/shop-api", "*-api"])
@pytest.mark.parametrize("keys", ["priority: low", "priority: low, restartAbove: 1Gi"])
@pytest.mark.parametrize("later", [None, f"{UUID}/shop-api", f"{UUID}/*"])
async def test_entry_for_another_workload_does_not_reach_a_shortened_name(double, key, keys, later):
    deploy(double, "1", "shop-api-231500123456")
    deploy(double, "2", "shop-api-20260908T141530")
    deploy(double, "3", "shop-api", project="other", kind=None)
    settings = f"workloads:\n  '{key}': {{{keys}}}\n"
    if later:
        settings += f"  '{later}': {{priority: 7}}"
    pods = await list_pods(double, settings)
    assert pods.pop("other/shop-api").labelled
    assert [
        (pod.labelled, pod.priority or 0, find_entry(configure(settings), pod))
        for pod in pods.values()
    ] == [(True, 7, later) if later else (False, 0, None)] * 2
    assert not any(pod.restart_above for pod in pods.values())


@pytest.mark.parametrize(("keys", "is_applied"), [("protect: true", True), ("priority: 7", False)])
async def test_shortened_name_without_the_uuid_protects_or_is_reported(double, keys, is_applied):
    deploy(double, "1", "api-20260908T141530")
    settings = f"workloads: {{api: {{{keys}}}}}"
    (pod,) = (await list_pods(double, settings)).values()
    assert (pod.protected, pod.labelled) == (is_applied, is_applied)
    observation = Observation(node=NODE, time=NOW, signals={}, pods=(pod,))
    warnings = [text for _, text in match_warnings(configure(settings), observation)]
    remedy = f"has no effect without the Coolify application's UUID; write {UUID}/api"
    assert warnings == ([] if is_applied else [remedy])


@pytest.mark.parametrize("key", [f"{UUID}/{OLD}", OLD])
async def test_protection_after_a_wildcard_is_not_called_ineffective(double, key):
    deploy(double, "1", NEW)
    settings = f"workloads: {{'*': {{}}, {key}: {{protect: true}}}}"
    assert (await list_pods(double, settings))[APP].protected
    (warning,) = load_text(settings, "evictd.yaml").warnings
    assert warning.text.startswith("protects every deployment if this is a Coolify application")


@pytest.mark.parametrize("key", ["api", "*/api", "ap?"])
@pytest.mark.parametrize("other", ["evictProcesses: true", "restartAbove: 1Gi"])
async def test_protection_applies_even_if_another_key_cannot(double, key, other):
    deploy(double, "1", "api-20260908T141530")
    settings = f"workloads: {{'{key}': {{protect: true, {other}}}, '*': {{}}}}"
    (pod,) = (await list_pods(double, settings)).values()
    assert (pod.protected, pod.restart_above, pod.evict_processes) == (True, "", None)


async def test_init_suggests_one_entry_for_all_deployments(double):
    deploy(double, "1", OLD)
    deploy(double, "2", NEW)
    pods = list((await list_pods(double)).values())
    assert [entry.name for entry in suggest_entries(configure("{}"), pods, runs_commands=True)] == [
        APP
    ]


@pytest.mark.parametrize("previous", ["removed", "running", "exited"])
async def test_warm_up_after_a_deployment_is_not_blamed_for_a_leak(double, previous):
    start = 3 * DAY
    host = DeployedHost(1_320, {OLD: flat(900), "flows": leak(350, 4, start, 60)})
    deploy(double, "1", OLD, kind=None)  # as the release before the upgrade named it
    await host.read_names(double)
    host.run(start - DAY, 7_200)
    double.listing.clear()
    deploy(double, "1", OLD)
    await host.read_names(double)
    host.run(start, 7_200)
    assert not host.run(start + 3_600, 300)

    double.listing[0]["State"] = previous
    if previous == "removed":
        double.listing.clear()
    deploy(double, "2", NEW)
    host.redeploy(NEW, ramp(100, 800, start + 3_600, 3_600))
    if previous != "running":
        del host.curves[OLD]
    await host.read_names(double)
    host.run(start + 3_660, 20)
    if previous == "running":
        del host.curves[OLD], double.listing[-1]
        await host.read_names(double)
    assert host.run(start + 10_000, 60) == ["flows"]
