"""Memory by workload, and the details of an incident."""

import json
import uuid
from array import array
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
import pytest
from tests.unit.interfaces.gateway.conftest import NODE_URL, RunningGateway, StartGateway
from tests.unit.interfaces.views.bus import EVICTED, MIB, NODE, WEB, ago, pod

from evictd.core.usage.history import OUTSIDE, Series, UsageHistory, encode
from evictd.interfaces.gateway.usage_api import VALUES_MAX
from evictd.interfaces.gateway.usage_recorder import OTHER_NODES_MAX, WORKLOADS_MAX, UsageRecorder
from evictd.interfaces.gateway.usage_steps import SteppedHistory, build_grid
from evictd.system.concurrency import in_thread
from evictd_schemas import Moment, Pod

DAY = 86_400
REFERENCE = {"namespace": "shop", "name": "web", "uid": WEB}


def measured(name: str, mib: int) -> dict[str, Any]:
    uid = str(uuid.uuid5(uuid.NAMESPACE_DNS, name))
    return pod(name, uid, stats={"memory": {"workingSetBytes": mib * MIB}})


def decode_pods(*pods: dict[str, Any]) -> list[Pod]:
    return msgspec.convert(pods, list[Pod])


async def save_history(directory: Path) -> None:
    """Save ten days of hourly growth, which ended half an hour ago, as the evictor would."""
    series = Series(uid=WEB, usage=array("f", range(MIB, 241 * MIB, MIB)), since_seconds=0)
    history = UsageHistory(
        moment=Moment(time=datetime.now(UTC) - timedelta(minutes=30)),
        times=tuple(3600.0 * hour for hour in range(240)),
        series={"shop/web": series, OUTSIDE: series},
    )
    content = encode({"memory.available": history})
    await in_thread(lambda: directory.mkdir(exist_ok=True))
    await in_thread(lambda: (directory / "usage-history").write_bytes(content))


@pytest.mark.parametrize("has_volumes", [False, True])
async def test_observations_continue_the_saved_history(
    start_gateway: StartGateway, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_volumes: bool
) -> None:
    if has_volumes:
        monkeypatch.setenv("EVICTD_WORKER_STATE", str(tmp_path))
    await save_history(tmp_path / "evictor" if has_volumes else tmp_path)
    gateway = await start_gateway()
    gateway.bus.observe(measured("web", 300))
    leak = {"pod": REFERENCE, "signal": "memory.available", "before": 1, "usage": 2, "seconds": 3}
    gateway.bus.decide(leaks=[leak | {"expectedTime": ago(-60)}])

    _, usage = await gateway.call(f"{NODE_URL}/usage?seconds={14 * DAY}")
    (item,) = usage["items"]
    values = [value // MIB for value in item["values"] if value]
    assert (usage["source"], item["workload"]) == ("evictor", "shop/web")
    assert values == sorted(values)
    assert (values[0] <= 3, values[-1]) == (True, 300)
    assert len(values) * usage["stepSeconds"] == pytest.approx(10 * DAY, rel=0.02)
    assert item["latest"] == 300 * MIB
    assert item["leak"]["usage"] == 2
    assert (await gateway.call(f"{NODE_URL}/usage?seconds={15 * DAY}"))[0] == 400


@pytest.mark.parametrize("node", [NODE, "demo-1"])
async def test_without_a_saved_history_only_observations_are_served(
    start_gateway: StartGateway, tmp_path: Path, node: str
) -> None:
    await save_history(tmp_path)
    if node == NODE:
        await in_thread(lambda: (tmp_path / "usage-history").write_text("damaged"))
    gateway = await start_gateway()
    gateway.bus.observe(measured("web", 300), measured("db", 400), node=node)
    _, usage = await gateway.call(f"/api/v1/nodes/{node}/usage?seconds={DAY}&workload=shop/web")
    assert usage["source"] == "gateway"
    assert [set(filter(None, item["values"])) for item in usage["items"]] == [{300 * MIB}]


async def test_long_period_on_a_young_host_has_the_steps_of_an_hour(gateway):
    gateway.bus.observe(measured("web", 300))
    _, hour = await gateway.call(f"{NODE_URL}/usage")
    _, week = await gateway.call(f"{NODE_URL}/usage?seconds={7 * DAY}")
    assert week["stepSeconds"] == hour["stepSeconds"]


async def test_workers_of_a_former_stack_are_part_of_evictd(gateway: RunningGateway) -> None:
    stack = [measured(name, 40) | {"namespace": "old"} for name in ("bus", "evictor", "gateway")]
    gateway.bus.observe(*stack, measured("gateway", 300))
    await gateway.call(f"{NODE_URL}/usage")
    gateway.bus.observe(measured("db", 400))
    _, usage = await gateway.call(f"{NODE_URL}/usage")
    own = {item["workload"] for item in usage["items"] if item.get("partOfEvictd")}
    assert own == {"old/bus", "old/evictor", "old/gateway"}


async def test_workload_names_are_resolved(gateway: RunningGateway) -> None:
    async def select(name: str) -> Any:
        status, body = await gateway.call(f"{NODE_URL}/usage?workload={name}")
        return [item["workload"] for item in body["items"]] if status == 200 else status

    web, other = measured("web", 300), measured("other", 100)
    gateway.bus.observe(web, measured("db", 400), other | {"namespace": "test", "name": "db"})
    for name in ("web", "shop/web", "pod/web", "shop-web-1", web["uid"]):
        assert await select(name) == ["shop/web"], name
    assert await select("db") == await select("wbe") == 404
    assert await select("shop/gone") == []
    gateway.bus.observe(other)
    assert await select("web") == ["shop/web"]


async def test_response_is_bounded(gateway: RunningGateway) -> None:
    gateway.bus.observe(*(measured(f"app-{number}", number + 1) for number in range(700)))
    _, usage = await gateway.call(f"{NODE_URL}/usage?seconds={14 * DAY}")
    assert len(usage["items"]) == WORKLOADS_MAX
    assert usage["items"][0]["workload"] == "shop/app-699"
    assert sum(len(item["values"]) for item in usage["items"]) <= VALUES_MAX
    assert len(json.dumps(usage)) < 400_000


def test_steps_show_a_spike_a_stop_and_an_outage() -> None:
    recorder, start = UsageRecorder(NODE), datetime(2026, 1, 1, tzinfo=UTC)
    for second in (*range(600), *range(1200, 1500)):
        running = [] if 300 <= second < 600 else [measured("web", 900 if second == 132 else 100)]
        recorder.add(NODE, start + timedelta(seconds=second), decode_pods(*running))
    grid = build_grid(start.timestamp() + 1499, 1499, 16)
    values = SteppedHistory(recorder.read(NODE), grid).read("shop/web")
    in_mib = [value and value // MIB for value in values]
    assert in_mib[:3] == [100, 900, 100]
    assert (in_mib[4], in_mib[8], in_mib[-1]) == (0, None, 100)


def test_other_nodes_are_recorded_once_viewed() -> None:
    recorder, pods = UsageRecorder(NODE), decode_pods(measured("web", 1))
    for number in range(OTHER_NODES_MAX + 1):
        recorder.add(f"edge-x{number}", datetime.now(UTC), pods)
    last = f"edge-x{OTHER_NODES_MAX}"
    assert not recorder.read(last).series
    recorder.add(last, datetime.now(UTC), pods)
    assert "shop/web" in recorder.read(last).series
    assert not recorder.read("edge-x0").series


async def test_relief_outlives_the_decision_and_the_gateway(start_gateway: StartGateway) -> None:
    gateway = await start_gateway()
    relief = {"pod": REFERENCE, "signal": "memory.available", "state": "Effective", "actual": MIB}
    gateway.bus.decide(reliefs=[relief | {"observed": {"time": ago(1)}}])
    gateway.bus.decide()
    await gateway.call(NODE_URL)
    await gateway.stop()

    restarted = await start_gateway()
    restarted.bus.evict(conditions=EVICTED)
    _, history = await restarted.call(f"{NODE_URL}/history")
    assert history["items"][0]["relief"]["actual"] == MIB


async def test_evicted_workload_leaves_the_ranking_at_once(gateway: RunningGateway) -> None:
    gateway.bus.evict(conditions=EVICTED)
    _, node = await gateway.call(NODE_URL)
    assert (node["ranking"]["items"], node["status"]["next"]) == ([], None)


async def test_trend_begins_at_the_start_of_the_instance(gateway: RunningGateway) -> None:
    now = datetime.now(UTC)
    gateway.bus.observe(measured("new", 300) | {"startTime": now}, measured("old", 200))
    _, usage = await gateway.call(f"{NODE_URL}/usage")
    new, old = usage["items"]
    assert (new["trend"], datetime.fromisoformat(new["startTime"])) == ("started", now)
    assert (old["trend"], old["startTime"]) == ("steady", None)
