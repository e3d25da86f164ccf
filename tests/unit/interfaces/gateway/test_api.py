"""The HTTP API's responses and errors, with the test playing the other workers."""

import asyncio
from pathlib import Path
from unittest.mock import Mock
from uuid import uuid4

import msgspec
import pytest
from structlog.testing import capture_logs
from tests.unit.interfaces.gateway.conftest import (
    BEARER,
    NO_TOKEN,
    NODE_URL,
    TOKEN,
    RunningGateway,
    StartGateway,
)
from tests.unit.interfaces.views.bus import EVICTED, EVICTION, FORECAST, MIB, NODE, WEB, ago, pod
from tests.unit.system.failing_disk import fail_reads
from tests.waiting import until

from evictd.core.signals.names import SIGNALS
from evictd.interfaces.gateway.node_history import RELIEFS_FILE, SIGNALS_FILE
from evictd.interfaces.gateway.sessions import SESSIONS_FILE
from evictd.system.concurrency import in_thread
from evictd.system.files import find_quarantined
from evictd_schemas import topics


async def test_node_has_a_ranking_without_pressure(gateway: RunningGateway) -> None:
    pods = pod("db", EVICTION, protected=True), pod("web")
    gateway.bus.observe(*pods, memory_available=(800 * MIB, 4096 * MIB))
    _, node = await gateway.call(NODE_URL)
    assert node["summary"]["health"] == "Healthy"
    assert node["signals"][0]["available"] == 800 * MIB
    rows = [(row["pod"]["name"], row["position"]) for row in node["ranking"]["items"]]
    assert rows == [("web", 1), ("db", None)]


async def test_disk_inventory_is_empty_until_it_is_published(gateway: RunningGateway) -> None:
    gateway.bus.observe(pod("web"), memory_available=(800 * MIB, 4096 * MIB))
    assert (await gateway.call(f"{NODE_URL}/disk"))[1]["fileSystems"] == []
    items = [{"kind": "Logs", "usedBytes": 5 * MIB, "name": "shop/web"}]
    gateway.bus.publish_inventory(*items)
    _, inventory = await gateway.call(f"{NODE_URL}/disk")
    assert inventory["fileSystems"][0]["items"] == items


async def test_forecast_keeps_the_health_and_names_the_workload(gateway: RunningGateway) -> None:
    gateway.bus.observe(pod("web"), memory_available=(800 * MIB, 4096 * MIB))
    gateway.bus.decide(forecasts=[FORECAST])
    _, node = await gateway.call(NODE_URL)
    assert node["summary"]["health"] == "Healthy"
    assert [item["subject"] for item in node["summary"]["problems"]] == ["shop/web"]
    assert node["status"]["forecasts"][0]["summary"].startswith("shop/web is growing; evictd will")
    assert node["summary"]["displayedHealth"] == "At risk"
    eviction = node["nextEviction"]
    assert (eviction["basis"], eviction["workload"]) == ("Forecast", "shop/web")


async def test_low_disk_has_an_incident_that_names_its_writer(gateway: RunningGateway) -> None:
    disk = (300 * MIB, 4096 * MIB)
    recent = {"seconds": 10, "bytes": 45 * MIB, "inodes": 0}
    logs = {"kind": "Logs", "usedBytes": 200 * MIB, "workloads": ["shop/web"], "recent": recent}
    gateway.bus.observe(pod("web"), imagefs_available=disk, nodefs_available=disk)
    gateway.bus.publish_inventory({"kind": "Images", "usedBytes": 900 * MIB}, logs)
    assert (await gateway.call(NODE_URL))[1]["diskIncident"] is None

    gateway.bus.publish_pressure(signal="imagefs.available")
    _, node = await gateway.call(NODE_URL)
    assert node["diskIncident"] == {
        "signal": "nodefs.available",
        "isLow": True,
        "isForecast": False,
        "cause": {"item": logs, "isFast": True},
    }
    assert node["diskAliases"]["imagefs.available"] == ["nodefs.available", "imagefs.available"]
    assert node["leadingSignal"] == "nodefs.available"


async def test_ranking_says_why_a_workload_may_not_be_evicted(gateway: RunningGateway) -> None:
    uids = (str(uuid4()) for _ in range(4))
    gateway.bus.observe(
        pod("web", labelled=True, limits={"memory": 400 * MIB}),
        pod("api", next(uids), labelled=True),
        pod(
            "db",
            next(uids),
            protected=True,
            dependsOn=["shop/api"],
            inferredDependencies=["shop/api"],
        ),
        pod("cron", next(uids)),
        pod("evictd", next(uids), protected=True, managedBy="evictd"),
        memory_available=(800 * MIB, 4096 * MIB),
    )
    gateway.bus.decide(candidates="labelled")
    _, ranking = await gateway.call(f"{NODE_URL}/ranking")
    rows = {row["pod"]["name"]: row for row in ranking["items"]}
    assert {name: row["evictable"] for name, row in rows.items()} == {
        "web": "Yes",
        "api": "Only as the cause",
        "db": "No",
        "cron": "No",
        "evictd": "No",
    }
    assert (rows["web"]["limit"], rows["cron"]["reason"]) == (400 * MIB, "not opted in")
    assert [name for name, row in rows.items() if row["partOfEvictd"]] == ["evictd"]


async def test_history_outlives_the_eviction(gateway: RunningGateway) -> None:
    assert await gateway.call(f"{NODE_URL}/history") == (200, {"items": []})
    gateway.bus.evict(conditions=EVICTED)
    gateway.bus.publish(topics.EVICTION, None, namespace="shop", name="pod-1-web")
    _, history = await gateway.call(f"{NODE_URL}/history")
    assert [(row["workload"], row["outcome"]) for row in history["items"]] == [
        ("shop/web", "Evicted")
    ]


@pytest.mark.parametrize(
    ("path", "body", "status", "field"),
    [
        ("-missing", None, 404, "node"),
        ("/signals?seconds=0", None, 400, "seconds"),
        ("/history?limt=1", None, 400, "limt"),
        ("/ranking?signal=cpu", None, 400, "signal"),
        ("/requests", b"{}", 400, "workload"),
        ("/requests", b'{"workload": "\xff', 400, "body"),
        ("/requests", b'{"workload": "wbe"}', 404, "workload"),
        ("/requests", b'{"workload": "a/#", "uid": "x"}', 404, "uid"),
        ("/requests", b'{"workload": "web", "dryrun": true}', 400, "dryrun"),
        ("/requests", b'{"workload": "web", "type": "SoftWithDeadline"}', 400, "deadlineSeconds"),
        ("/holds", b'{"seconds": 1e30}', 400, "seconds"),
        pytest.param("/holds", b" " * 20_000, 413, "body", id="large"),
        ("/restores", b'{"workload": "web"}', 404, "workload"),
    ],
)
async def test_error_names_the_field(
    gateway: RunningGateway, path: str, body: bytes | None, status: int, field: str
) -> None:
    headers = {**BEARER, "Content-Type": "application/json"}
    code, error = await gateway.call(
        NODE_URL + path, "POST" if body else "GET", data=body, headers=headers
    )
    assert (code, error["field"]) == (status, field)


@pytest.mark.parametrize(
    ("path", "body", "choices"),
    [
        ("/ranking?signal=mem", None, "memory, disk, inodes or pids"),
        ("/history?limt=1", None, "valid fields: limit"),
        ("/holds", {"duration": 60}, "valid fields: seconds, workload, includeHard"),
        ("/requests", {"type": "hard"}, "valid values: Soft, SoftWithDeadline, Hard"),
    ],
)
async def test_error_lists_the_choices(
    gateway: RunningGateway, path: str, body: dict[str, object] | None, choices: str
) -> None:
    method = "POST" if body else "GET"
    _, error = await gateway.call(NODE_URL + path, method, json=body, headers=BEARER)
    assert error["message"].endswith(choices)


@pytest.mark.parametrize("node", [NODE, "demo-server"])
async def test_real_nodes_are_read_only_by_default(start_gateway: StartGateway, node: str) -> None:
    gateway = await start_gateway(token=TOKEN)
    worker = {"worker": "all", "status": "ready", "machine": "real"}
    gateway.bus.publish(topics.WORKER, worker, worker="all", node=node)
    for method, path, body in (
        ("POST", "requests", {"workload": "web"}),
        ("DELETE", "requests/shop/web", None),
        ("POST", "holds", {"seconds": 60}),
        ("DELETE", "holds", None),
        ("POST", "restores", {"workload": "web"}),
    ):
        url = f"/api/v1/nodes/{node}/{path}"
        assert (await gateway.call(url, method, json=body, headers=NO_TOKEN))[0] == 401
        assert (await gateway.call(url, method, json=body, headers=BEARER))[0] == 403


@pytest.mark.parametrize(("state", "status"), [("Done", 202), ("Refused", 409)])
async def test_answered_restore_is_cleared(
    gateway: RunningGateway, state: str, status: int
) -> None:
    bus = gateway.bus
    bus.publish(topics.STOPPED, {"uid": WEB, "time": ago(60)}, namespace="shop", name="web")
    call = asyncio.create_task(
        gateway.call(f"{NODE_URL}/restores", "POST", json={"workload": "web"}, headers=BEARER)
    )
    await until(lambda: bus.cache.objects(topics.OPERATOR_COMMAND))
    (command,) = bus.cache.objects(topics.OPERATOR_COMMAND)
    answer = {"wish": command.topic.partition("/wishes/")[2], "state": state}
    bus.decide(wishes=[msgspec.to_builtins(command.message) | answer])
    assert (await call)[0] == status
    assert not bus.cache.objects(topics.OPERATOR_COMMAND)


async def test_signals_are_described(gateway: RunningGateway) -> None:
    _, signals = await gateway.call("/api/v1/signals")
    by_name = {item.pop("signal"): item for item in signals["items"]}
    assert list(by_name) == list(SIGNALS)
    assert by_name["pid.available"] == {
        "label": "PIDs",
        "unit": "PIDs",
        "resource": "pids",
        "prominent": True,
        "chartOrder": 4,
    }
    assert by_name["psi.io.full.avg10"]["resource"] is None


async def test_errors_have_the_security_headers_too(gateway: RunningGateway) -> None:
    for path in ("/healthz", "/missing"):
        async with gateway.http.get(path) as response:
            assert response.headers["Content-Security-Policy"].startswith("default-src 'none'")


async def test_failing_listener_does_not_stop_updates(gateway: RunningGateway) -> None:
    gateway.worker.state.subscribe(Mock(side_effect=ZeroDivisionError))
    gateway.bus.decide()
    gateway.bus.publish_pressure("True")
    with capture_logs() as logs:
        assert (await gateway.call("/api/v1/nodes"))[1]["items"][0]["health"] == "Pressure"
    assert logs[0]["event"] == "a gateway listener failed"


@pytest.mark.parametrize("name", [SIGNALS_FILE, RELIEFS_FILE, SESSIONS_FILE])
async def test_damaged_file_is_kept(start_gateway: StartGateway, tmp_path: Path, name: str) -> None:
    await in_thread(lambda: (tmp_path / name).write_text("damaged"))
    await (await start_gateway()).stop()
    copies = await in_thread(lambda: [copy.read_text() for copy in find_quarantined(tmp_path)])
    assert copies == ["damaged"]


async def test_failed_read_does_not_replace_the_signal_history(
    start_gateway: StartGateway, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = await start_gateway()
    first.bus.observe(pod("web"), memory_available=(300 * MIB, 4096 * MIB))
    await first.call(NODE_URL)
    await first.stop()
    with monkeypatch.context() as patch:
        fail_reads(patch, tmp_path / SIGNALS_FILE, 1)
        await (await start_gateway()).stop()
    _, series = await (await start_gateway()).call(f"{NODE_URL}/signals")
    assert 300 * MIB in series["signals"]["memory.available"]


async def test_damaged_history_files_are_ignored(
    start_gateway: StartGateway, tmp_path: Path
) -> None:
    names = (SIGNALS_FILE, "controller.journal", "events.jsonl")
    await in_thread(lambda: [(tmp_path / name).write_text("damaged") for name in names])
    _, series = await (await start_gateway()).call(f"{NODE_URL}/signals")
    assert 900 * MIB in series["signals"]["memory.available"]
