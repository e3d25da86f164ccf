"""A leaking proxy or VPN is restarted and works again, and is otherwise left running."""

import json
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.carrier_site import (
    PROXIED,
    Site,
    build_settings,
    define_server,
    publish,
    run_project,
    run_site,
)
from tests.lab.compose_checkout import run_cli, run_stack, write_configuration
from tests.lab.small_engine import DISK_MIB, IDLE, IMAGE, Machine, node_on

from lab.compose_stack import ComposeStack, build_stack
from lab.docker_engine import make_engine

pytestmark = pytest.mark.timeout(400, func_only=True)

WITH_STORE = PROXIED | {"store": define_server(6379, "redis")}


@pytest.fixture(scope="module")
def built(recent_engine: Any) -> ComposeStack:
    return build_stack(recent_engine)


def check_proxy_restarts(site: Site) -> None:
    starts = site.read_starts()
    site.leak("proxy")

    site.wait_for_restart(starts, "proxy")
    site.wait_for_answers(80)
    assert site.list_interrupted(starts) == {"proxy"}


def test_leaking_nginx_restarts_unless_its_upstream_is_stopped(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_site(built, tmp_path, PROXIED) as site:
        check_proxy_restarts(site)
        site.wait_for_notification("site/proxy restarted")

        site.compose("stop", "web")
        starts = site.read_starts()
        site.leak("proxy")
        site.wait_for_notification("may fail to start without site/web")
        assert site.list_interrupted(starts) == set()

        site.compose("start", "web")
        site.wait_for_restart(starts, "proxy")
        site.wait_for_answers(80)
        assert site.list_interrupted(starts) == {"proxy"}


def test_nginx_keeps_running_while_evictd_has_stopped_its_upstream(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_site(built, tmp_path, PROXIED) as site:
        site.evictd("request", "site/web", "--wait")
        starts = site.read_starts()
        site.leak("proxy")

        site.wait_for_notification("may fail to start without site/web")
        assert site.list_interrupted(starts) == set()
        assert "may fail to start without site/web" in site.evictd("rank")


@pytest.mark.parametrize(
    ("image", "keys"),
    [("gluetun", {}), ("python:3.15-slim", {"profiles": ["later"]})],
    ids=["vpn", "covered-automatically"],
)
def test_leaking_network_owner_restarts_with_its_dependents(
    built: ComposeStack, tmp_path: Path, image: str, keys: dict[str, Any]
) -> None:
    services = {
        "owner": define_server(8000, image, ports=publish(8001, 8002), **keys),
        "one": define_server(8001, network_mode="service:owner", **keys),
        "two": define_server(8002, network_mode="service:owner", **keys),
    }
    with run_site(built, tmp_path, services) as site:
        site.compose("up", "--detach", *services)
        site.wait_for_answers(8001, 8002)
        starts = site.read_starts()
        site.leak("owner")

        site.wait_for_restart(starts, *services)
        site.wait_for_answers(8001, 8002)
        site.wait_for_notification("site/owner restarted + ")
        assert site.list_interrupted(starts) == set(services)


def test_sidecar_works_again_after_a_leak_in_its_application(
    built: ComposeStack, tmp_path: Path
) -> None:
    services = {
        "app": define_server(8000, ports=publish(8000, 8001)),
        "sidecar": define_server(8001, "tailscale", network_mode="service:app"),
    }
    with run_site(built, tmp_path, services) as site:
        starts = site.read_starts()
        site.leak("app")

        site.wait_for_restart(starts, *services)
        site.wait_for_answers(8000, 8001)
        site.wait_for_notification("site/app")
        assert site.list_interrupted(starts) == set(services)


def test_busy_proxy_keeps_running_beside_a_leaking_store(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_site(built, tmp_path, WITH_STORE) as site:
        starts = site.read_starts()
        room = site.measure_room()
        site.leak("store", room * 3 // 5, mib_per_second=36)
        site.leak("proxy", room * 2 // 5, mib_per_second=24)

        site.host.until("a service stops", partial(site.list_interrupted, starts))
        site.wait_for_answers(80)
        assert site.list_interrupted(starts) == {"worker"}


def test_cache_that_has_filled_keeps_running_beside_a_smaller_leak(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_site(built, tmp_path, WITH_STORE) as site:
        starts = site.read_starts()
        room = site.measure_room()
        site.leak("proxy", room * 3 // 5, mib_per_second=500)
        # The cache's rise settles while this leak approaches the threshold.
        site.leak("store", room * 2 // 5, mib_per_second=8)

        site.host.until("a service stops", partial(site.list_interrupted, starts), seconds=120)
        site.wait_for_answers(80)
        assert site.list_interrupted(starts) == {"worker"}


def test_proxy_whose_log_fills_the_disk_keeps_running(tmp_path: Path) -> None:
    flood = f"for _ in $(seq 50); do yes $(printf %0999d 0) | head -n 1000; sleep 0.3; done; {IDLE}"
    with make_engine(ENGINE_DATA_MIB=str(DISK_MIB)) as engine:
        machine = Machine(engine, tmp_path)
        machine.image(0, IMAGE)
        machine.run("worker", "sh", "-c", IDLE, priority="low")
        node = node_on(machine, {"nodefs.available": "70Mi"}, lastResort="none")

        with node.run_single_process():
            machine.run("proxy", "sh", "-c", flood, protect="unless-cause")
            node.until(
                "the alarm names the proxy",
                lambda: "_/proxy" in json.dumps(node.subscriber.events("NothingLeftToEvict")),
                90,
            )
            assert (node.pod("proxy") or {})["restartsAsCause"]
            assert node.subscriber.events("EvictionRequested") == []
            assert machine.running() == ["proxy", "worker"]


def test_recurring_leak_under_the_compose_stack(
    built: ComposeStack, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    with (
        run_project(built.engine, tmp_path, PROXIED) as compose,
        run_stack(built.engine, tmp_path_factory) as stack,
    ):
        written = yaml.safe_load(run_cli(stack, "init", "-"))
        write_configuration(stack, **written | build_settings(built.engine))
        stack.compose("restart")
        stack.wait_until_healthy()
        site = Site(host=stack, compose=compose, evictd=partial(run_cli, stack))

        for _ in range(2):
            check_proxy_restarts(site)
