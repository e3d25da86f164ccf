"""A Kamal service keeps its name, entry and history when it is deployed again."""

from datetime import UTC, datetime

import pytest
from tests.unit.runtimes.docker.coolify import DeployedHost
from tests.unit.runtimes.docker.kamal import NEW, OLD, WEB, deploy
from tests.unit.runtimes.docker.listings import configure, list_pods
from tests.unit.workers.evictor.harnesses.default_host import DAY, flat, leak, ramp

from evictd.core.protocol.holds import is_covered
from evictd.core.workloads.identity import is_started_again
from evictd.interfaces.views.configuration.suggested_entries import suggest_entries
from evictd_schemas import OperatorCommand, Stopped


@pytest.mark.parametrize(
    ("name", "role", "destination", "expected"),
    [
        (OLD, "web", "", WEB),
        (f"{NEW}_replaced_1f2e", "web", "", WEB),
        ("shop-web-staging-1.2", "web", "staging", "_/shop-web-staging"),
        ("shop-web-admin-1.2", "web-admin", "", "_/shop-web-admin"),
        (NEW, "web", None, f"_/{NEW}"),
        (NEW, "web", "staging", f"_/{NEW}"),
        ("shop-webhooks-1", "web", "", "_/shop-webhooks-1"),
    ],
)
async def test_version_is_removed_only_if_the_labels_fit(double, name, role, destination, expected):
    deploy(double, name, role, destination)
    assert list(await list_pods(double)) == [expected]


async def test_name_passes_on_when_the_predecessor_stops(double):
    old, new = deploy(double, OLD), deploy(double, NEW)
    pods = await list_pods(double, f"workloads: {{{WEB}: {{priority: 7}}}}")
    assert {name: pod.priority for name, pod in pods.items()} == {WEB: 7, f"_/{NEW}": 7}
    assert all(is_covered(OperatorCommand(verb="Hold", target=WEB), p) for p in pods.values())
    double.listing[-1]["State"] = "exited"
    pod = (await list_pods(double))[WEB]
    for container in (old, new):
        record = Stopped(uid="evicted", time=datetime.now(UTC), runtime_id=container)
        assert is_started_again(WEB, record, pod) is (container == new)


async def test_init_ignores_the_version(double):
    deploy(double, OLD)
    deploy(double, NEW)
    pods = list((await list_pods(double)).values())
    (entry,) = suggest_entries(configure("{}"), pods, runs_commands=True)
    assert (entry.name, entry.keys.get("protect")) == (WEB, None)


@pytest.mark.parametrize(
    ("key", "is_listed", "is_protected"),
    [
        *((key, True, True) for key in (WEB, NEW, f"_/{NEW}", "shop-web-*", "_/*")),
        *((key, False, True) for key in (OLD, f"_/{OLD}", "shop-web", "*-web", "_/*-web")),
        *((f"_/shop-web-{end}", False, False) for end in ("staging", "staging-v0", "cache")),
        (f"other/{OLD}", False, False),
    ],
)
async def test_earlier_entries_add_protection_but_no_candidate(
    double, key, is_listed, is_protected
):
    deploy(double, NEW)
    deploy(double, "shop-web-staging-v1", destination="staging")
    deploy(double, "shop-web-cache", None, None)
    listed = await list_pods(double, f"workloads: {{'{key}': {{priority: low}}}}")
    protected = await list_pods(double, f"workloads: {{'{key}': {{protect: true}}}}")
    assert (listed[WEB].labelled, protected[WEB].protected) == (is_listed, is_protected)


async def test_warm_up_after_a_deployment_is_not_blamed_for_a_leak(double):
    start = 3 * DAY
    host = DeployedHost(1_320, {OLD: flat(900), "flows": leak(350, 4, start, 60)})
    deploy(double, OLD)
    await host.read_names(double)
    host.run(start, 7_200)
    assert not host.run(start + 3_600, 300)
    deploy(double, NEW)
    host.redeploy(NEW, ramp(100, 800, start + 3_600, 3_600))
    await host.read_names(double)
    host.run(start + 3_660, 20)
    del host.curves[OLD]
    double.listing[-1]["State"] = "exited"
    await host.read_names(double)
    assert host.run(start + 10_000, 60) == ["flows"]
