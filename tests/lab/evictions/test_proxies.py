"""Services that evictd starts again are reachable through nginx, on an old and a recent engine."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.lab.projects import HOLD, release
from tests.lab.proxied_shop import RELOADED, run_shop
from tests.lab.single_container import find_example

from lab.compose_stack import ComposeStack, build_stack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(600, func_only=True)

RECOVERY_SECONDS = 5
RESTARTED = {"action": "restart"}
BALLAST = """
import os, sys, time
held = []
while not os.path.exists("/freed"):
    if len(held) * 5 < int(sys.argv[1]):
        held.append(bytearray(5 << 20))
    time.sleep(0.1)
"""
"""Grows to argv[1] MiB, and holds that until the file exists."""
ENGINES = {"installed": {}, "recent": {"ENGINE_CONTAINERD_STORE": "1"}}


@pytest.fixture(scope="module", params=ENGINES)
def built(request: pytest.FixtureRequest) -> Iterator[ComposeStack]:
    with make_engine(**ENGINES[request.param]) as engine:
        for step in ("images", "reset"):
            engine.run(str(ENGINE_SCRIPT), step, seconds=PREPARATION_SECONDS)
        yield build_stack(engine)


@pytest.mark.parametrize("order", [("web", "api"), ("api", "web")], ids="-".join)
def test_services_that_yield_return_at_their_addresses(
    built: ComposeStack, tmp_path: Path, order: tuple[str, str]
) -> None:
    with run_shop(built, tmp_path, ("db", *order), service_mib=200) as shop:
        addresses = list(map(shop.address, order))
        release(built.engine, "shop-db-1")
        shop.host.until("both yield", lambda: not any(map(shop.address, order)), seconds=120)
        built.engine.docker("exec", "shop-db-1", "rm", "/released")
        shop.host.until("both return", lambda: all(map(shop.address, order)), seconds=180)
        assert list(map(shop.address, order)) == addresses, shop.host.read_log()
        shop.wait_for_answers()
        assert shop.count_misdirected() == 0


def test_leaker_waits_instead_of_taking_the_address_of_a_service_that_yielded(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_shop(built, tmp_path, ("db", "web", "api"), service_mib=300, api=RESTARTED) as shop:
        addresses = [shop.address("web"), shop.address("api")]
        built.engine.docker("exec", "--detach", "shop-db-1", "python3", "-c", BALLAST, "520")
        shop.host.until("web yields", lambda: not shop.address("web"), seconds=120)
        built.engine.docker("exec", "--detach", "shop-api-1", "python3", "-c", BALLAST, "400")
        shop.host.until("api stops", lambda: not shop.address("api"), seconds=120)

        built.engine.docker("exec", "shop-db-1", "touch", "/freed")
        shop.wait_for_answers()
        assert [shop.address("web"), shop.address("api")] == addresses, shop.host.read_log()
        assert shop.count_misdirected() == 0


def test_requested_restart_waits_for_a_service_that_was_stopped_on_request(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_shop(built, tmp_path) as shop:
        shop.evict("web")
        built.engine.docker("exec", "--detach", "evictd", "evictd", "request", "api", "--restart")
        shop.wait_for_notification("shop/api waits for its address")
        shop.wait_for_answers(web="failed", api="failed")

        shop.restore("web")
        shop.wait_for_answers()
        assert shop.count_misdirected() == 0


def test_reload_after_a_restart_at_the_address_of_a_finished_job(
    built: ComposeStack, tmp_path: Path
) -> None:
    order = ("job", "web", "api")
    with run_shop(built, tmp_path, order, proxy=RELOADED, web={"action": "restart"}) as shop:
        freed = shop.address("job")
        shop.host.compose("stop", "job")
        built.engine.docker("exec", "--detach", "shop-web-1", "python3", "-c", HOLD, "1100")
        shop.host.until("web has the job's address", lambda: shop.address("web") == freed)
        assert shop.measure_recovery() < RECOVERY_SECONDS
        shop.wait_for_event("(last used by shop/job)")


def test_proxy_without_a_command_is_named_until_it_restarts(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_shop(built, tmp_path, ("job", "web", "api")) as shop:
        shop.host.compose("stop", "job")
        shop.evict("web")
        shop.restore("web")
        shop.wait_for_answers(web="failed")
        shop.wait_for_notification("shop/proxy may have an old address of shop/web")
        assert "`docker exec shop-proxy-1 nginx -s reload`" in shop.read_notifications()
        shop.host.restart()
        shop.host.until("it is listed", lambda: "StaleProxy" in shop.host.evictd("get", "problems"))
        built.engine.docker("restart", "shop-proxy-1")
        shop.wait_for_answers()
        shop.host.until("it ends", lambda: "StaleProxy" not in shop.host.evictd("get", "problems"))


def test_reload_after_another_container_took_the_address(
    built: ComposeStack, tmp_path: Path
) -> None:
    """Meanwhile, Compose replaces the stopped container and evictd restarts."""
    with run_shop(built, tmp_path, proxy=RELOADED) as shop:
        shop.evict("web")
        shop.host.compose("up", "-d", "job")
        shop.wait_for_event("shop/job took the address")
        shop.wait_for_notification("shop/job")
        shop.host.compose("create", "--force-recreate", "web")
        shop.host.restart()
        shop.restore("web")
        assert shop.measure_recovery() < RECOVERY_SECONDS
        shop.wait_for_event("(now used by shop/job)")


def test_reload_after_a_neighbor_took_the_address_of_a_stopped_job(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_shop(built, tmp_path, ("job", "web", "api"), proxy=RELOADED, job={}) as shop:
        freed = shop.address("job")
        shop.evict("job")
        shop.host.compose("restart", "--timeout=0", "web")
        assert shop.address("web") == freed
        assert shop.measure_recovery() < RECOVERY_SECONDS
        shop.wait_for_event("(last used by shop/job)")


def test_nginx_refuses_the_reload_until_the_lower_address_returns(
    built: ComposeStack, tmp_path: Path
) -> None:
    with run_shop(built, tmp_path, proxy=RELOADED) as shop:
        shop.evict("web", "api")
        shop.restore("api")
        shop.wait_for_event("(last used by shop/web)")
        shop.wait_for_event("host not found in upstream")
        shop.wait_for_answers(web="api", api="failed")

        built.engine.docker("start", "shop-web-1")
        assert shop.measure_recovery() < RECOVERY_SECONDS
        shop.wait_for_event("The reloadCommand of shop/proxy succeeded")


def test_start_during_a_slow_refusal_is_not_delayed(built: ComposeStack, tmp_path: Path) -> None:
    """The lab has no DNS server to forward to, so looking up a stopped service can take 10 s."""
    with run_shop(built, tmp_path, proxy=RELOADED) as shop:
        shop.evict("web", "api")
        built.engine.docker("start", "shop-api-1")
        shop.wait_for_answers(web="api", api="failed")
        built.engine.docker("start", "shop-web-1")
        assert shop.measure_recovery() < RECOVERY_SECONDS


def test_documented_resolver_works_while_the_lower_address_is_stopped(
    built: ComposeStack, tmp_path: Path
) -> None:
    location = find_example(
        (ROOT / "docs/operating/proxies-and-addresses.md").read_text(), "resolver"
    )
    with run_shop(built, tmp_path, location=location) as shop:
        built.engine.docker("network", "connect", "bridge", "shop-web-1")
        built.engine.docker("network", "connect", "bridge", "shop-api-1")
        shop.evict("web", "api")
        shop.restore("api")
        shop.wait_for_answers(web="failed")
        shop.wait_for_event("reload any proxy that forwards to shop/api or shop/web")
        assert " on bridge and moved from " in shop.host.read_log()
        shop.restore("web")
        shop.wait_for_answers()
