"""The dashboard's first screen, lists and axes, for a busy node made of published messages."""

import json
import re
import shlex
import time
import uuid
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Any

import msgspec
import pytest
from playwright.sync_api import Page, Route, expect
from tests.lab.browser import (
    DESKTOP,
    PHONE,
    browser,
    check_layout,
    expected_errors,
    forbid_blocking_calls,
    page,
    panel,
)
from tests.lab.dashboard import EXAMPLES, Json, add_problem, ago, evictd, visit
from tests.unit.interfaces.views.bus import EVICTED, FORECAST

from evictd.interfaces.views.predictions.next_eviction import find_next_eviction
from evictd.interfaces.views.resources.usage_trend import find_usage_trend
from evictd.interfaces.views.status import NodeStatus
from lab.worker_processes import WorkerProcesses

__all__ = ["browser", "evictd", "expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]

NODE = "demo-busy"
ROOT = f"evictd/v1/{NODE}"
SIGNALS = {
    "memory.available": {"available": "3Gi", "capacity": "4Gi"},
    "swap.available": {"available": 0, "capacity": 0},
    "nodefs.available": {"available": "30Gi", "capacity": "40Gi"},
    "imagefs.available": {"available": "30Gi", "capacity": "40Gi"},
    "disk:mnt:data.available": {"available": "100Gi", "capacity": "500Gi"},
    "pid.available": {"available": 4_000_000, "capacity": 4_194_304},
}


@pytest.fixture(autouse=True)
def remove_routes(evictd: WorkerProcesses, page: Page) -> Iterator[None]:
    yield
    page.unroute_all(behavior="ignoreErrors")


def make_pod(name: str, mib: int, **fields: Any) -> Json:
    stats = {"memory": {"workingSetBytes": f"{mib}Mi"}}
    return {"namespace": "shop", "name": name, "stats": stats, **fields}


def observe(evictd: WorkerProcesses, *pods: Json, **fields: Any) -> None:
    evictd.send(f"{ROOT}/observation", {"signals": SIGNALS, "pods": pods, **fields}, retain=False)


def amend_response(page: Page, path: str, amend: Callable[[Json], None], node: str = NODE) -> None:
    """Add what takes minutes of real growth to a response of the gateway."""

    def handle(route: Route) -> None:
        body = route.fetch().json()
        amend(body)
        route.fulfill(json=body)

    page.route(f"**/api/v1/nodes/{node}{path}", handle)


def add_forecast(detail: Json, name: str, *, is_victim: bool = False, **fields: str) -> None:
    """Add a forecast, and let the gateway's rule decide whether it changes the next eviction."""
    pod = {"namespace": "shop", "name": name, "uid": str(uuid.uuid5(uuid.NAMESPACE_DNS, name))}
    forecast = FORECAST | {"pod": pod, "victims": [pod] * is_victim, **fields}
    add_problem(detail, f"shop/{name} keeps growing")
    detail["summary"]["displayedHealth"] = "At risk"
    detail["status"]["forecasts"].append(
        {
            "forecast": forecast,
            "seconds": 180,
            "summary": f"shop/{name} is growing; evictd will stop it in about 3 min.",
            "detail": "It uses 540Mi and adds 8Mi per second.",
            "rate": "8Mi per second",
        }
    )
    status, signal = msgspec.convert(detail["status"], NodeStatus), detail["ranking"]["signal"]
    eviction = find_next_eviction(status, signal, (), None, evicts_cause_first=True)
    detail["nextEviction"] = msgspec.json.decode(msgspec.json.encode(eviction))


def test_busy_node_keeps_memory_and_disks_on_the_first_screen(
    page: Page, evictd: WorkerProcesses
) -> None:
    def add_forecasts(detail: Json) -> None:
        for number in range(4):
            add_forecast(detail, f"app-{number}", is_victim=True)

    kills = [
        {"pod": None, "time": ago(600 - number), "message": f"the kernel killed job-{number}"}
        for number in range(9)
    ]
    observe(evictd, *(make_pod(f"app-{n}", 540 >> n) for n in range(4)), oomKills=kills)
    for number in range(7):
        stopped = {"uid": str(uuid.uuid4()), "time": ago(60), "restore": "manual"}
        evictd.send(f"{ROOT}/stopped/shop/batch-{number}", stopped, retain=True)
    amend_response(page, "", add_forecasts)
    visit(page, evictd, f"node={NODE}")

    expect(panel(page, "Memory and disks").get_by_role("listitem")).to_have_text(
        [
            "Memory3Gi left of 4Gi",
            "Disk at /mnt/data100Gi left of 500Gi",
            "Disk30Gi left of 40Gi",
        ]
    )
    expect(panel(page, "Forecast")).to_contain_text("2 more forecasts")
    expect(panel(page, "Stopped workloads")).to_contain_text("2 more stopped workloads")
    check_layout(page, "busy")
    for width in (PHONE, DESKTOP):
        page.set_viewport_size({"width": width, "height": 720})
        expect(panel(page, "Memory and disks")).to_be_in_viewport(ratio=1)
    listed = panel(page, "Last 24 hours").get_by_text("the kernel killed")
    expect(listed).to_have_text([re.compile("job-8"), re.compile("job-7")])
    page.get_by_text("7 more OOM kills").click()
    expect(listed).to_have_count(9)


def test_value_axes_have_round_labels(page: Page, evictd: WorkerProcesses) -> None:
    observe(evictd, make_pod("app", 540))
    visit(page, evictd, f"node={NODE}")
    page.get_by_text("Other signals and all thresholds").click()
    axes = {
        ".usage": "0 256Mi 512Mi 768Mi",
        '[data-key="memory.available"]': "0 1Gi 2Gi 3Gi 4Gi",
        '[data-key="nodefs.available"]': "0 16Gi 32Gi 48Gi",
        '[data-key="pid.available"]': "0 1M 2M 3M 4M 5M",
    }
    for chart, labels in axes.items():
        expect(page.locator(f"{chart} .value-tick")).to_have_text(labels.split())


def test_workloads_are_filtered_and_sorted(page: Page, evictd: WorkerProcesses) -> None:
    pods = [
        *(make_pod(f"job-{number}", 50) for number in range(30)),
        make_pod("web-10", 900, priority=30),
        make_pod("web-9", 90, priority=20, limits={"memory": "100Mi"}),
        make_pod("web-2", 200, priority=10, limits={"memory": "1Gi"}),
    ]
    observe(evictd, *pods)
    visit(page, evictd, f"node={NODE}")
    workloads = panel(page, "Workloads")
    names, search = workloads.locator("strong"), workloads.get_by_role("searchbox")
    expect(workloads).to_contain_text("8 more workloads")

    search.press_sequentially("WEB", delay=30)
    orders = {
        "Name": (2, 9, 10),
        "Closest to limit": (9, 2, 10),
        "Lowest priority": (2, 9, 10),
        "Highest usage": (10, 2, 9),
    }
    for order, numbers in orders.items():
        workloads.get_by_label("Sort by").select_option(order)
        expect(names).to_have_text([f"shop/web-{number}" for number in numbers])

    observe(evictd, *pods, make_pod("web-1", 500))
    expect(names).to_have_text([f"shop/web-{number}" for number in (10, 1, 2, 9)])
    expect(search).to_be_focused()
    search.fill(".*(")
    expect(workloads).to_contain_text("No workload matches.")


def serve_usage(page: Page, *mebibytes: int) -> None:
    """Give every workload this usage history, in steps of a minute."""

    def amend(usage: Json) -> None:
        values = [mib << 20 for mib in mebibytes]
        start = int(time.time()) - 60 * len(values)
        usage.update(start=start, since=start, stepSeconds=60)
        for item in usage["items"]:
            started = item["startTime"] and datetime.fromisoformat(item["startTime"])
            trend = find_usage_trend(
                values, values[-1], start_seconds=start, step_seconds=60, started=started
            )
            item.update(values=values, latest=values[-1], trend=trend)

    amend_response(page, "/usage?*", amend)


def test_growth_counts_a_leak_that_recurs(page: Page, evictd: WorkerProcesses) -> None:
    observe(evictd, make_pod("app", 300))
    serve_usage(page, 900, 0, 100, 500, 850, 120, 300)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Memory by workload")).to_contain_text("shop/app+750Mi")


def test_trend_begins_at_the_last_start(page: Page, evictd: WorkerProcesses) -> None:
    uptimes = {"leak": 360, "new": 0, "old": 3600}
    observe(evictd, *(make_pod(name, 350, startTime=ago(age)) for name, age in uptimes.items()))
    serve_usage(page, *range(100, 1000, 50), *range(100, 400, 50))
    visit(page, evictd, f"node={NODE}")
    page.get_by_label("Sort by").select_option("Name")
    expect(page.locator("td.trend")).to_have_text(
        ["rising", re.compile(r"started \d+ s ago"), "falling"]
    )


@pytest.mark.parametrize(
    ("fields", "victim"),
    [
        ({"is_victim": True}, "shop/dbIf it keeps growing"),
        ({}, "NoneThe growth of shop/db leads to no eviction."),
        ({"boundary": "Limit"}, "shop/app"),
        ({"signal": "nodefs.available"}, "shop/app"),
    ],
)
def test_summary_agrees_with_the_forecast(
    page: Page, evictd: WorkerProcesses, fields: Json, victim: str
) -> None:
    def forecast_during_recovery(detail: Json) -> None:
        detail["summary"].update(health="Pressure", conditions=["MemoryPressure"], recovering=True)
        add_forecast(detail, "db", **fields)

    observe(evictd, make_pod("app", 300))
    amend_response(page, "", forecast_during_recovery)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Next to be evicted")).to_contain_text(victim)
    expect(panel(page, "Health")).to_contain_text("At riskshop/db keeps growing.")


def test_workload_at_its_pid_limit_shows_that_limit(page: Page, evictd: WorkerProcesses) -> None:
    def report_hang(detail: Json) -> None:
        add_problem(detail, "shop/api hangs", "set `pids_limit: 40` or `<b>`, not ` alone")
        detail["signals"].append(detail["signals"][0] | {"signal": "pid.available"})

    pods = [make_pod(name, 100) for name in ("api", "web")]
    pods[0]["stats"]["process_stats"] = {"process_count": 20, "reached_limit": 20}
    pods[1]["stats"]["process_stats"] = {"process_count": 30}
    observe(evictd, *pods)
    amend_response(page, "", report_hang)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Health").locator("code")).to_have_text(["pids_limit: 40", "<b>"])
    panel(page, "Workloads").get_by_role("button", name="PIDs").click()
    page.get_by_label("Sort by").select_option("Closest to limit")
    expect(page.locator("td.limit-cell")).to_have_text(["20", "not reached"])


def test_workload_that_a_forecast_spares_is_not_next(page: Page, evictd: WorkerProcesses) -> None:
    def forecast_truncation(detail: Json) -> None:
        add_forecast(detail, "app", signal="nodefs.available", outcome="Truncate")

    observe(evictd, make_pod("app", 300))
    amend_response(page, "", forecast_truncation)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Workloads")).to_contain_text("shop/app")
    expect(panel(page, "Next to be evicted")).to_contain_text("NoneTruncating the log")


def test_running_eviction_names_its_requesters(page: Page, evictd: WorkerProcesses) -> None:
    observation = (EXAMPLES / "workload-with-responders.json").read_bytes()
    evictd.send(f"{ROOT}/observation", observation, retain=False)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Workloads")).to_contain_text("shop/web")
    request = json.loads((EXAMPLES / "request.json").read_text())
    for name in ("admin", "deploy"):
        request["spec"].update(requester=f"example.com/{name}", reason={"message": "New kernel."})
        evictd.send(f"{ROOT}/evictionrequests/example.com/{name}/shop/{name}", request, retain=True)

    expect(panel(page, "Running evictions")).to_contain_text(
        re.compile(r"New kernel\.Requested by: (?=.*example.com/admin)(?=.*example.com/deploy)")
    )
    expect(panel(page, "Next to be evicted")).to_contain_text("shop/webIts eviction is running.")
    check_layout(page, "running")


def test_ended_process_is_not_counted_as_an_eviction(page: Page, evictd: WorkerProcesses) -> None:
    def finish(name: str, annotations: dict[str, str]) -> None:
        eviction = {
            "metadata": {"namespace": "shop", "name": f"pod-1-{name}", "uid": str(uuid.uuid4())},
            "spec": {"target": {"pod": {"name": name, "uid": str(uuid.uuid4())}}},
            "status": {
                "conditions": [item | {"lastTransitionTime": ago(0)} for item in EVICTED],
                "reason": {"annotations": annotations},
            },
        }
        evictd.send(f"{ROOT}/evictions/shop/pod-1-{name}", eviction, retain=False)

    observe(evictd, make_pod("web", 300))
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Workloads")).to_contain_text("shop/web")
    for pid in (71, 72):
        finish(f"web.gunicorn-{pid}", {"cause": "shop/web", "process_workload": "shop/web"})
    last_day = panel(page, "Last 24 hours")
    expect(last_day).to_contain_text(
        "0 automatic evictions2 processes ended.Latest ended process: in shop/web, "
    )
    expect(page.locator(".usage .marker").first).to_contain_text("shop/web process ended at")
    finish("batch", {})
    expect(last_day).to_contain_text("0 automatic evictions2 processes ended, 1 stop on request.")


def test_host_points_to_the_eviction_of_the_readme(page: Page, evictd: WorkerProcesses) -> None:
    visit(page, evictd, "")
    expect(panel(page, "Last 24 hours")).to_contain_text("0 automatic evictions")
    message = (EXAMPLES / "memory-pressure.json").read_bytes()
    evictd.send("evictd/v1/demo-7/observation", message, retain=False)

    notice = page.get_by_text("The demo node demo-7 evicted shop/web")
    expect(notice).to_be_in_viewport()
    page.reload()
    expect(notice).to_be_in_viewport()
    check_layout(page, "demo-pointer")
    notice.get_by_role("link").click()
    expect(panel(page, "Last 24 hours")).to_contain_text(
        "1 automatic evictionLatest automatic eviction: shop/web"
    )
    expect(notice).to_be_hidden()


def test_node_with_a_stuck_workload_is_not_healthy(page: Page, evictd: WorkerProcesses) -> None:
    def add_stuck(detail: Json) -> None:
        detail["summary"].update(health="Degraded", displayedHealth="Workload stuck")
        add_problem(detail, "shop/api hangs at its memory limit", severity="urgent")

    observe(evictd, make_pod("api", 450))
    amend_response(page, "", add_stuck)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Health")).to_contain_text("Workload stuckUrgent: shop/api hangs")


SERVED_NODE = {
    "serve": ["edge-7"],
    "nodes": [{"match": "edge-7", "mode": "act"}],
    "lastResort": "none",
}


@pytest.mark.parametrize("evictd", [SERVED_NODE], indirect=True, ids=["edge-7"])
def test_read_only_page_shows_commands_in_place_of_buttons(
    page: Page, evictd: WorkerProcesses
) -> None:
    def offer_restart(detail: Json) -> None:
        add_forecast(detail, "app", is_victim=True)
        forecast = detail["status"]["forecasts"][0]["forecast"]
        detail["forecastActions"] = [forecast | {"actions": ["Restart"]}]

    node = "edge-7"  # A demo node always has buttons.
    observation = {"signals": SIGNALS, "pods": [make_pod("app", 450)]}
    evictd.send(f"evictd/v1/{node}/observation", observation, retain=False)
    stopped = {"uid": str(uuid.uuid4()), "time": ago(60), "restore": "manual"}
    evictd.send(f"evictd/v1/{node}/stopped/shop/it's;<b>", stopped, retain=True)
    amend_response(page, "", offer_restart, node)
    visit(page, evictd, f"node={node}")
    command = f"evictd request --restart --node={node} shop/app"
    expect(panel(page, "Forecast").locator("code")).to_have_text(command)
    restore = panel(page, "Stopped workloads").locator(".command").inner_text()
    assert shlex.split(restore) == ["evictd", "restore", f"--node={node}", "shop/it's;<b>"]
    expect(panel(page, "Workloads")).to_contain_text("gateway.allowWrites: true")
    check_layout(page, "read-only")
