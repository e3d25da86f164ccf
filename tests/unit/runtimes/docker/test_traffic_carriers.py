"""What the listing adds to a container with `protect: unless-cause`."""

import pytest
from tests.unit.runtimes.docker.listings import add_service, list_pods

SETTINGS = "workloads: {shop/proxy: {protect: unless-cause}, shop/web: {}}"
LATER, EARLIER = "2999-01-01T00:00:00Z", "2001-01-01T00:00:00Z"


@pytest.fixture
def shop(double):
    for number, name in enumerate(("proxy", "web"), 1):
        add_service(double, str(number), name)
        networks = {"Networks": {"shop_default": {"IPAddress": f"172.18.0.{number + 1}"}}}
        double.listing[-1]["NetworkSettings"] = networks
        double.inspections[str(number) * 64]["NetworkSettings"] = networks
    double.inspections["1" * 64]["Config"]["Image"] = "nginx:1"
    return double


@pytest.mark.parametrize(
    ("policy", "code", "finished", "upstreams"),
    [
        ("unless-stopped", 0, LATER, ("shop/web",)),
        ("no", 137, LATER, ("shop/web",)),
        ("no", 0, LATER, ()),
        ("unless-stopped", 0, EARLIER, ()),
    ],
    ids=["stopped", "killed", "completed job", "stopped before the proxy started"],
)
async def test_stopped_neighbor_may_be_an_upstream(shop, policy, code, finished, upstreams):
    shop.listing[1]["State"] = "exited"
    web = shop.inspections["2" * 64]
    web["State"] = {"Status": "exited", "ExitCode": code, "FinishedAt": finished}
    web["HostConfig"] = {"RestartPolicy": {"Name": policy}}
    assert (await list_pods(shop, SETTINGS))["shop/proxy"].stopped_upstreams == upstreams


async def test_owner_of_its_network_is_restarted_at_once(shop):
    shop.inspections["1" * 64]["HostConfig"] = {"NetworkMode": f"container:{'2' * 64}"}
    assert (await list_pods(shop, SETTINGS))["shop/web"].action == "restart"


@pytest.mark.parametrize(
    ("entries", "restarts"),
    [
        ("shop-proxy-1: {protect: unless-cause}", True),
        ("shop/*: {protect: unless-cause}, shop-proxy-1: {protect: true}", False),
        ("shop/proxy: {protect: true}, shop-proxy-1: {protect: unless-cause}", False),
        ("shop/proxy: {protect: unless-cause, enable: false}", False),
    ],
)
async def test_stricter_protection_decides(shop, entries, restarts):
    proxy = (await list_pods(shop, f"workloads: {{{entries}}}"))["shop/proxy"]
    assert proxy.protected
    assert proxy.restarts_as_cause is restarts


async def test_compose_hook_is_not_its_service(shop):
    labels = {"com_docker_compose_project": "shop", "com_docker_compose_service": "web"}
    shop.add("3", "brave_curie", com_docker_compose_hook="pre_start", **labels)
    pods = await list_pods(shop, SETTINGS)
    (hook,) = [pod for pod in pods.values() if pod.runtime_name == "brave_curie"]
    assert not hook.labelled
    assert hook.restore == "never"


@pytest.mark.parametrize(
    ("modes", "action"),
    [(["NetworkMode"], "restart"), (["PidMode"], "stop"), (["NetworkMode", "IpcMode"], "stop")],
)
async def test_sidecar_can_be_restarted_only_into_a_network(shop, modes, action):
    shop.inspections["1" * 64]["HostConfig"] = dict.fromkeys(modes, f"container:{'2' * 64}")
    assert (await list_pods(shop, SETTINGS))["shop/proxy"].action == action
