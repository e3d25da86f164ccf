"""The dashboard's disk usage list and disk incidents, for a node made of published messages."""

import re
import tempfile
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, Route, expect
from tests.lab.browser import (
    browser,
    check_layout,
    expected_errors,
    forbid_blocking_calls,
    page,
    panel,
)
from tests.lab.dashboard import add_problem, run_evictd, visit

from lab.worker_processes import WorkerProcesses

__all__ = ["browser", "expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]

NODE = "edge-1"
MIB = 1 << 20
CAPACITY, INODES = 4096 * MIB, 262_144
PODS = {"web": {"labelled": True}, "db": {"protected": True}, "job": {}}
DISK_CHART = re.compile("disk( available)?:", re.IGNORECASE)
SETTINGS = {
    "serve": [NODE],
    "mode": "observe",
    "lastResort": "evict",
}


@pytest.fixture(autouse=True)
def evictd() -> Iterator[WorkerProcesses]:
    with tempfile.TemporaryDirectory() as path, run_evictd(Path(path), SETTINGS) as processes:
        yield processes


def make_item(kind: str, mib: int, workload: str = "", **fields: Any) -> dict[str, Any]:
    owner = {"name": workload, "workloads": [workload], "state": "Running"} if workload else {}
    return {"kind": kind, "usedBytes": mib * MIB, "inodesUsed": 3, **owner, **fields}


def change(seconds: int, mib: int = 0, inodes: int = 0) -> dict[str, int]:
    return {"seconds": seconds, "bytes": mib * MIB, "inodes": inodes}


VOLUME = make_item("Volume", 905, "shop/db", name="shop_data", remedy="see what is in it")
IMAGES = make_item("Images", 800, remedy="remove unused images", command="docker image prune")


def publish(
    evictd: WorkerProcesses,
    available_mib: int,
    *items: dict[str, Any],
    inodes_free: int = 200_000,
    image_disk: list[dict[str, Any]] | None = None,
) -> None:
    """Publish an observation and an inventory. Without `image_disk`, there is one file system."""
    space = {"available": available_mib * MIB, "capacity": CAPACITY}
    inodes = {"available": inodes_free, "capacity": INODES}
    signals = {"memory.available": {"available": "2Gi", "capacity": "4Gi"}}
    for name in ("nodefs", "imagefs", "containerfs"):
        signals |= {f"{name}.available": space, f"{name}.inodesFree": inodes}
    sizes = {
        "capacityBytes": CAPACITY,
        "availableBytes": available_mib * MIB,
        "usedBytes": CAPACITY - available_mib * MIB,
    }
    disks = [{"names": ["nodefs", "imagefs", "containerfs"], "items": items, **sizes}]
    if image_disk is not None:
        disks[0]["names"] = ["nodefs"]
        disks.append({"names": ["imagefs", "containerfs"], "items": image_disk, **sizes})
    inventory = {"time": datetime.now(UTC).isoformat(), "fileSystems": disks}
    evictd.send(f"evictd/v1/{NODE}/disk", inventory, retain=True)
    stats = {"memory": {"workingSetBytes": "50Mi"}}
    pods = [{"namespace": "shop", "name": name, "stats": stats, **PODS[name]} for name in PODS]
    layout = {"dedicatedImageFs": image_disk is not None}
    observation = {"signals": signals, "pods": pods, "layout": layout}
    evictd.send(f"evictd/v1/{NODE}/observation", observation, retain=True)


def list_items(page: Page, disk: str = "Disk") -> Locator:
    return panel(page, "Disk usage").get_by_role("group", name=disk, exact=True).locator("tbody tr")


def expect_first_chart(page: Page, name: str) -> None:
    expect(page.locator("[data-chart]").first).to_have_accessible_name(re.compile(f"^{name}"))


def test_healthy_node_lists_its_disk_below_memory(page: Page, evictd: WorkerProcesses) -> None:
    name = "<b>old</b>" + "x" * 80
    unused = make_item("Volume", 600, name=name, state="Unused", command=f"du '/volumes/{name}'")
    small = [make_item("Layer", 9 - number, f"shop/job-{number}") for number in range(5)]
    publish(evictd, 1500, VOLUME | {"trend": change(86_400, 120)}, IMAGES, unused, *small)
    visit(page, evictd, f"node={NODE}")

    expect(list_items(page)).to_contain_text(
        [
            "Volume shop_data of shop/db905Mi+120Mi in 24 hsee what is in it",
            "Images800Miremove unused imagesdocker image prune",
            f"Volume {name}unused600Mi",
        ]
    )
    expect(list_items(page)).to_have_count(6)
    page.get_by_text("2 more items").click()
    expect(list_items(page).last).to_contain_text("Writable layer of shop/job-4")
    expect(panel(page, "Cause")).to_be_hidden()
    expect_first_chart(page, "Usage of each listed workload")
    check_layout(page, "disk-healthy")

    expect(panel(page, "Workloads")).to_contain_text("not opted in, but lastResort is evict")
    panel(page, "Workloads").get_by_role("button", name="Disk", exact=True).click()
    expect(panel(page, "Workloads")).to_contain_text("Write rate")
    expect(panel(page, "Workloads")).not_to_contain_text(re.compile("trend|steady|lastResort"))


@pytest.mark.parametrize(
    ("writer", "victim"),
    [
        ("shop/web", "shop/webIf it keeps filling the disk"),
        ("shop/db", "Noneshop/db is writing, but may not be evicted: protected"),
        ("shop/job", "Noneshop/job is writing, but may not be evicted: not opted in."),
    ],
)
def test_low_disk_leads_with_the_writer(
    page: Page, evictd: WorkerProcesses, writer: str, victim: str
) -> None:
    publish(evictd, 300, VOLUME, IMAGES, make_item("Logs", 200, writer, recent=change(10, 45)))
    visit(page, evictd, f"node={NODE}")

    expect(panel(page, "Cause")).to_contain_text(re.compile(rf"{writer}.*4\.5Mi/s.*300Mi left"))
    expect(panel(page, "Next to be evicted")).to_contain_text(victim)
    expect(list_items(page).first).to_contain_text(f"Logs of {writer}growing200Mi+4.5Mi/s")
    by_workload = page.get_by_role("group", name="By workload").locator("tbody tr")
    expect(by_workload.first).to_have_text(re.compile(rf"{writer}.*4\.5Mi/s"))
    rows = panel(page, "Workloads").locator("tbody tr")
    expect(rows.first).to_contain_text(re.compile(rf"{writer}.*4\.5Mi/s"))
    expect_first_chart(page, "Disk available: 300Mi left")
    page.get_by_text("Other signals and all thresholds").click()
    expect(page.get_by_role("img", name=re.compile("inodes:", re.IGNORECASE))).to_have_count(1)
    expect(page.get_by_role("img", name=DISK_CHART)).to_have_count(1)
    check_layout(page, "disk-low")


def test_full_disk_names_what_grew_although_nothing_can_write(
    page: Page, evictd: WorkerProcesses
) -> None:
    log = make_item("Logs", 540, "shop/web", recent=change(10), trend=change(600, 540))
    publish(evictd, 0, VOLUME, log)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Cause")).to_have_text(
        "The disk is full.Grew most: Logs of shop/web, +540Mi in 10 min."
    )


def test_low_but_steady_disk_blames_no_workload(page: Page, evictd: WorkerProcesses) -> None:
    publish(evictd, 300, VOLUME | {"recent": change(600, 3)}, IMAGES)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Cause")).to_contain_text("Nothing is growing fast.")
    expect(panel(page, "Next to be evicted")).to_contain_text("NoneOnly a workload that is filling")


def test_inode_pressure_counts_inodes(page: Page, evictd: WorkerProcesses) -> None:
    files = make_item("Layer", 1, "shop/web", inodesUsed=240_000, recent=change(10, inodes=1500))
    log = make_item("Logs", 200, "shop/web", command="sudo truncate -s 0 log")
    publish(evictd, 1500, VOLUME, files, log, inodes_free=9000)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Cause")).to_contain_text(re.compile("150 inodes/s.*9,000 inodes left"))
    expect(list_items(page).first).to_contain_text("Writable layer of shop/webgrowing240,000")
    expect(list_items(page).last).to_have_text("Logs of shop/web3a smaller log frees no inode")
    expect_first_chart(page, "Inodes")


def test_separate_disks_have_a_list_and_a_chart_each(page: Page, evictd: WorkerProcesses) -> None:
    publish(evictd, 300, VOLUME, image_disk=[IMAGES])
    visit(page, evictd, f"node={NODE}")
    expect(list_items(page)).to_contain_text(["Volume shop_data"])
    expect(list_items(page, "Image disk")).to_contain_text(["Images"])
    expect(page.get_by_role("img", name=DISK_CHART)).to_have_count(2)


def test_forecast_leads_with_the_disk_before_any_pressure(
    page: Page, evictd: WorkerProcesses
) -> None:
    def add_forecast(route: Route) -> None:
        detail = route.fetch().json()
        pod = {"namespace": "host", "name": "unattributed", "uid": "unattributed"}
        forecast = {"pod": pod, "signal": "imagefs.available", "exemption": "Unattributed"}
        text = {"summary": "The disk is filling.", "detail": "", "rate": "50Mi per hour"}
        detail["status"]["forecasts"] = [{"forecast": forecast, "seconds": 80_000, **text}]
        add_problem(detail, "disk usage keeps growing")
        cause = {"item": rest, "isFast": False}
        incident = {
            "signal": "nodefs.available",
            "isLow": False,
            "isForecast": True,
            "cause": cause,
        }
        detail.update(diskIncident=incident, leadingSignal="nodefs.available")
        route.fulfill(json=detail)

    rest = make_item("Rest", 700, trend=change(43_200, 600))
    publish(evictd, 1500, VOLUME, rest)
    page.route(f"**/api/v1/nodes/{NODE}", add_forecast)
    visit(page, evictd, f"node={NODE}")
    expect(panel(page, "Forecast")).to_contain_text("The disk is filling.")
    expect(panel(page, "Health")).to_contain_text("Disk usage keeps growing")
    expect(list_items(page).first).to_contain_text("Other filesgrew most700Mi+600Mi in 12 h")
    expect(panel(page, "Workloads").get_by_role("button", pressed=True)).to_have_text("Disk")
    expect(panel(page, "Cause")).to_be_hidden()
    expect_first_chart(page, "Disk")
    page.unroute_all(behavior="ignoreErrors")


def test_paths_keep_their_spaces(page: Page, evictd: WorkerProcesses) -> None:
    path = "/srv/two  spaces\tand\u2003more"
    command = f"du -sh '{path}'"
    publish(evictd, 300, make_item("BindMount", 900, "shop/db", name=path, command=command))
    visit(page, evictd, f"node={NODE}")

    list_items(page).locator("code").click()
    assert page.evaluate("getSelection().toString()").strip() == command
    assert path in list_items(page).locator("strong").inner_text()
    assert path in panel(page, "Cause").inner_text()
