"""Running evictions, forecasts and disk writers overrule the ranking."""

from typing import Any

import msgspec
import pytest
from tests.unit.interfaces.views.bus import EVICTION, FORECAST, NODE, pod

from evictd.interfaces.views.disk.incident import DiskCause, DiskIncident
from evictd.interfaces.views.predictions.next_eviction import (
    Eligibility,
    NextEviction,
    NextEvictionBasis,
    find_next_eviction,
)
from evictd.interfaces.views.status import NodeStatus
from evictd_schemas import DiskItem

MEMORY, NODEFS = "memory.available", "nodefs.available"
APP = pod("app", EVICTION)
RANKING = (
    Eligibility("shop/db", "No", "protected"),
    Eligibility("shop/web", "Only as the cause", "not opted in"),
)


def find(
    *forecasts: dict[str, Any],
    signal: str = MEMORY,
    incident: DiskIncident | None = None,
    evicts_cause_first: bool = True,
    **fields: Any,
) -> NextEviction:
    """Each of `forecasts` changes a forecast for shop/web. By default, shop/app ranks first."""
    text = {"seconds": 20, "summary": "", "detail": "", "rate": ""}
    described = [{"forecast": FORECAST | changes, **text} for changes in forecasts]
    document = {"node": NODE, "source": "bus", "mode": "act", "next": APP, "forecasts": described}
    status = msgspec.convert(document | fields, NodeStatus)
    return find_next_eviction(
        status, signal, RANKING, incident, evicts_cause_first=evicts_cause_first
    )


def make_incident(*writers: str, is_low: bool = True, is_fast: bool = True) -> DiskIncident:
    cause = DiskCause(
        item=DiskItem(kind="Volume", used_bytes=1, workloads=writers), is_fast=is_fast
    )
    return DiskIncident(signal=NODEFS, is_low=is_low, is_forecast=False, cause=cause)


def test_ranking_decides_by_default() -> None:
    assert find() == NextEviction(basis=NextEvictionBasis.RANKING, workload="shop/app")
    assert find(next=None) == NextEviction(basis=NextEvictionBasis.RANKING)


def test_running_eviction_comes_first_unless_it_is_a_dry_run() -> None:
    running = {"namespace": "shop", "name": "job", "node": NODE}
    expected = NextEviction(basis=NextEvictionBasis.RUNNING, workload="shop/job")
    assert find({}, leaving=[running]) == expected
    assert find({}, leaving=[running | {"dryRun": True}]).basis == "Forecast"


@pytest.mark.parametrize(
    ("forecasts", "expected"),
    [
        ([{"victims": [APP, pod("web")]}], ("Forecast", "shop/web")),
        ([{"victims": [APP]}], ("Forecast", "shop/app")),
        ([{"victims": []}, {"boundary": "Limit"}], ("Forecast", "shop/web")),
        ([{"victims": []}], ("Forecast", None)),
        ([{"victims": [], "boundary": "Limit"}], ("Ranking", "shop/app")),
        ([{"victims": [], "signal": NODEFS}], ("Ranking", "shop/app")),
        ([{"victims": [], "signal": NODEFS, "pod": APP}], ("Forecast", None)),
    ],
)
def test_forecast_overrules_the_ranking_that_it_concerns(forecasts: list, expected: tuple) -> None:
    eviction = find(*forecasts)
    assert (eviction.basis, eviction.workload) == expected
    assert (eviction.forecast is not None) == (eviction.basis == "Forecast")


def test_any_forecast_decides_without_a_candidate() -> None:
    assert find({"victims": [], "boundary": "Limit"}, next=None).basis == "Forecast"


@pytest.mark.parametrize(
    ("incident", "expected"),
    [
        (make_incident("shop/db", "shop/web"), {"workload": "shop/web"}),
        (make_incident("shop/db"), {"exempt_writer": "shop/db", "exemption": "protected"}),
        (make_incident("shop/web", is_fast=False), {}),
        (make_incident("shop/exited"), {}),
    ],
)
def test_only_a_fast_writer_is_evicted_for_a_low_disk(
    incident: DiskIncident, expected: dict
) -> None:
    eviction = find(signal=NODEFS, incident=incident, next=None)
    assert eviction == NextEviction(basis=NextEvictionBasis.DISK_WRITER, **expected)


@pytest.mark.parametrize(
    "changes",
    [
        {"next": APP},
        {"signal": MEMORY},
        {"evicts_cause_first": False},
        {"incident": make_incident("shop/web", is_low=False)},
    ],
)
def test_writer_is_named_only_while_the_evictor_looks_for_one(changes: dict) -> None:
    facts = {"signal": NODEFS, "incident": make_incident("shop/web"), "next": None}
    assert find(**facts | changes).basis == "Ranking"
