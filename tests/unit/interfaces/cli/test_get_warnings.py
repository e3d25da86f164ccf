"""What `evictd get`, `describe` and `watch` say about nodes that are absent or Unknown."""

from contextlib import asynccontextmanager
from functools import partial

import pytest
from tests.unit.interfaces.views.bus import MIB, NODE, FakeBus, pod

from evictd.core.network import bridge_topics
from evictd.interfaces.cli import watch
from evictd.interfaces.cli.connection import BusOptions
from evictd_schemas import topics

COMMANDS = (("get",), ("describe",), ("watch", "--timeout=0.1"))


@pytest.fixture
def bus(monkeypatch):
    bus = FakeBus()
    bus.observe(pod("web"), memory_available=(300 * MIB, 4096 * MIB))
    bus.publish_pressure()
    bus.publish(topics.WORKER, {"worker": "all", "status": "ready"}, worker="all")

    @asynccontextmanager
    async def connect(*_args, **_kwargs):
        yield bus.cache

    monkeypatch.setattr(BusOptions, "connect", connect)
    return bus


def disconnect_bridge(bus):
    bus.router.publish(bridge_topics.build(NODE, bridge_topics.STATE), b"0", retain=True)


@pytest.mark.usefixtures("bus")
@pytest.mark.parametrize("command", COMMANDS)
def test_misspelled_node_gets_a_warning(run, command):
    result = run(*command, "evictions", "--node", "egde-7")
    assert result.exit_code == 0
    assert "warning: the broker has no node egde-7" in result.stderr
    assert "warning" not in run(*command, "evictions", "--node", NODE).stderr


def test_host_with_only_a_gateway_is_not_reported_as_absent(run, bus):
    status = {"worker": "gateway", "status": "ready"}
    bus.publish(topics.WORKER, status, node="hub", worker="gateway")
    assert run("get", "workers", "--node", "hub").stderr == ""


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("kind", ["signals", "workers", "workloads"])
def test_rows_of_an_unknown_node_get_a_warning(run, bus, command, kind):
    assert run(*command, kind).stderr == ""

    disconnect_bridge(bus)
    result = run(*command, kind)
    assert result.exit_code == 0
    assert NODE in result.stdout
    assert f"last reported state of nodes that are Unknown: {NODE};" in result.stderr


@pytest.mark.parametrize("kind", ["nodes", "conditions"])
def test_rows_that_say_unknown_need_no_warning(run, bus, kind):
    disconnect_bridge(bus)
    result = run("get", kind)
    assert "Unknown" in result.stdout
    assert result.stderr == ""


def test_watch_reports_the_loss_and_return_of_the_broker(run, bus, monkeypatch):
    monkeypatch.setattr(watch, "REFRESH_SECONDS", 0)
    url = "mqtt://127.0.0.1:1"
    bus.cache.find_lost_broker = partial(next, iter((None, url, url)), None)
    assert run("watch", "problems", "--timeout=0.5").stderr.splitlines() == [
        f"warning: lost the broker at {url}; rows are outdated until it is back",
        f"reconnected to {url}",
    ]
