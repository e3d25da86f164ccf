"""The disk inventory in `evictd get disk` and `evictd status`."""

import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest
from click.testing import Result
from tests.unit.interfaces.cli.status_screens import screen
from tests.unit.interfaces.views.bus import FORECAST, MIB, NODE, FakeBus, ago, pod

from evictd.client import Cache
from evictd.core.errors import NotFoundError
from evictd.interfaces.cli.connection import BusOptions

Run = Callable[..., Result]


def item(kind: str, mebibytes: int, name: str = "", **fields: Any) -> dict[str, Any]:
    return {"kind": kind, "usedBytes": mebibytes * MIB, "name": name, "time": ago(10), **fields}


ITEMS = (
    item("Volume", 905, "shop_data", workloads=["shop/db"], state="Running", inodesUsed=3),
    item("Volume", 600, "old\x1b[2J", state="Unused"),
    item("Images", 500, remedy="prune them", command="docker image prune"),
    item("Layer", 400, "_/job", workloads=["_/job"], state="Exited"),
    item("Rest", 300, inodesUsed=9_000),
    item("BuildCache", 200),
    item(
        "Logs",
        100,
        "shop/web",
        workloads=["shop/web"],
        state="Stopped",
        path="/logs/web-json.log",
        recent={"seconds": 10, "bytes": 50 * MIB, "inodes": 0},
        trend={"seconds": 7_200, "bytes": 90 * MIB},
    ),
)


@pytest.fixture
def bus(monkeypatch: pytest.MonkeyPatch) -> FakeBus:
    bus = FakeBus()
    bus.observe(pod("web"), nodefs_available=(300 * MIB, 4096 * MIB))
    bus.publish_inventory(*ITEMS, problems=("not measured yet: the volume photos",))

    @asynccontextmanager
    async def cache(*_args: Any, **_kwargs: Any) -> AsyncIterator[Cache]:
        yield bus.cache

    monkeypatch.setattr(BusOptions, "connect", cache)
    return bus


@pytest.mark.usefixtures("bus")
def test_list_has_sizes_growth_remedies_and_what_is_missing(run: Run) -> None:
    result = run("get", "disk")
    rows = [" ".join(line.split()[2:]) for line in result.stdout.splitlines()]
    assert rows[1] == "905Mi 3 - - volume shop_data (shop/db)"
    assert rows[3] == "500Mi - - - images prune them docker image prune"
    assert rows[7] == "100Mi - +5Mi/s +90Mi in 2h logs of shop/web (stopped by evictd)"
    assert "\x1b" not in result.stdout
    assert f"{NODE}: nodefs uses 2.9Gi of 4Gi, 300Mi available" in result.stderr
    assert f"{NODE}: not measured yet: the volume photos" in result.stderr


@pytest.mark.usefixtures("bus")
@pytest.mark.parametrize("name", ["web", "shop/web", "shop-web-1", "logs", "nodefs/logs/shop/web"])
def test_items_are_selected_by_workload_or_kind(run: Run, name: str) -> None:
    (document,) = json.loads(run("get", "disk", name, "-o", "json").stdout)
    assert document.items() >= {"node": NODE, "fileSystem": "nodefs", "kind": "Logs"}.items()
    assert document["path"] == "/logs/web-json.log"


@pytest.mark.parametrize("command", ["get", "describe"])
@pytest.mark.parametrize(
    ("arguments", "kinds"),
    [
        (["shop/web"], ["Layer", "Logs"]),
        (["storefront"], ["Layer", "Logs"]),
        (["nodefs"], ["Layer", "Volume", "Images", "Logs"]),
        (["-n", "shop"], ["Layer", "Volume", "Logs"]),
        (["-n", "shop", "logs"], ["Logs"]),
        (["-n", "shop", "db"], ["Volume"]),
        (["-n", "nosuch"], []),
    ],
)
def test_selection_is_always_a_list(
    run: Run, bus: FakeBus, command: str, arguments: list[str], kinds: list[str]
) -> None:
    bus.observe({**pod("web"), "runtimeName": "storefront"})
    layer = item("Layer", 999, "shop/web", workloads=["shop/web"])
    bus.publish_inventory(layer, ITEMS[0], ITEMS[2], ITEMS[6])
    documents = json.loads(run(command, "disk", *arguments, "-o", "json").stdout)
    assert [document["kind"] for document in documents] == kinds


@pytest.mark.usefixtures("bus")
def test_empty_name_selects_nothing(run: Run) -> None:
    assert isinstance(run("get", "disk", "").exception, NotFoundError)


def test_drop_is_not_shown_as_a_rate(run: Run, bus: FakeBus) -> None:
    drop = {"seconds": 10, "bytes": -600 * MIB, "inodes": -50}
    bus.publish_inventory(item("Logs", 16, "shop/db", recent=drop))
    row = run("get", "disk", "--no-headers").stdout
    assert " ".join(row.split()[2:]) == "16Mi - - - logs of shop/db"


def read_top(bus: FakeBus) -> list[str]:
    lines = [" ".join(line.split()) for line in screen(bus)]
    start = next((index for index, line in enumerate(lines) if line.startswith("disk:")), None)
    return [] if start is None else lines[start : lines.index("stopped: none")]


def test_status_shows_the_largest_and_the_fastest_items_during_an_incident(bus: FakeBus) -> None:
    bus.publish_pressure()
    assert read_top(bus) == []
    bus.publish_pressure(signal="imagefs.available")
    top = read_top(bus)
    assert top[:2] == [
        "disk: nodefs uses 2.9Gi of 4Gi; `evictd get disk` says how to free it",
        "905Mi volume shop_data (shop/db)",
    ]
    assert top[5:] == ["300Mi the rest", "100Mi logs of shop/web (stopped by evictd) +5Mi/s"]


def test_status_ranks_by_inodes_for_an_inode_forecast(bus: FakeBus) -> None:
    bus.publish_pressure("False")
    bus.decide(forecasts=[{**FORECAST, "signal": "nodefs.inodesFree"}])
    assert read_top(bus)[:2] == [
        "disk: nodefs uses 9,003 of 100,000 inodes; `evictd get disk` says how to free it",
        "9,000 the rest",
    ]


def test_name_output_has_one_line_per_item(run: Run, bus: FakeBus) -> None:
    bus.publish_inventory(item("BindMount", 16, "/srv/a\nb"))
    assert run("get", "disk", "-o", "name").stdout == "nodefs/bindmount/srv/a\\nb\n"


def test_status_shows_what_is_available(bus: FakeBus) -> None:
    disk = (300 * MIB, 4096 * MIB)
    bus.observe(memory_available=(MIB, 2 * MIB), nodefs_available=disk, imagefs_available=disk)
    assert "available:   memory 1Mi of 2Mi, disk 300Mi of 4Gi" in screen(bus)
