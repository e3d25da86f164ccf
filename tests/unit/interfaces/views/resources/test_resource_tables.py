"""The table rows of `evictd get` for each resource kind."""

import pytest
from tests.unit.interfaces.views.bus import (
    DRAIN,
    EVICTED,
    MIB,
    NODE,
    NOW,
    REFERENCE,
    WEB,
    FakeBus,
    ago,
    condition,
    failed,
    pod,
)

from evictd.core.errors import NotFoundError
from evictd.interfaces.cli.get import KINDS, UNREADABLE_SHOWN_MAX, format_unreadable
from evictd.interfaces.operations.name_lookup import find_running_pod, find_stopped_pod
from evictd.interfaces.views.resources import evictions
from evictd.interfaces.views.text import formatting
from evictd_schemas import PodReference, topics
from evictd_schemas.values.eviction import DEFAULT_RESPONDER


def rows(bus: FakeBus, kind: str) -> list[dict[str, str]]:
    """Return each row as a mapping from column name to cell, including the wide columns."""
    shown = KINDS[kind]
    return [
        dict(zip((*shown.columns, *shown.wide_columns), (*item.cells, *item.wide), strict=True))
        for item in shown.items(bus.cache, NOW)
    ]


def test_an_empty_bus_has_no_rows() -> None:
    assert {kind: rows(FakeBus(), kind) for kind in KINDS} == {kind: [] for kind in KINDS}


def test_signal_shows_thresholds_and_marks_met_ones() -> None:
    bus = FakeBus()
    bus.observe(memory_available=(400 * MIB, 4096 * MIB), acme_load=(3, 0))
    bus.publish_pressure()
    memory, load = rows(bus, "signals")
    assert (memory["SIGNAL"], memory["AVAILABLE"], memory["LEFT"]) == (
        "memory.available",
        "400Mi",
        "10%",
    )
    assert memory["THRESHOLDS"] == "hard <500Mi!"
    assert (load["SIGNAL"], load["LEFT"], load["THRESHOLDS"]) == ("acme.load", "-", "-")


def test_combined_thresholds_are_counted() -> None:
    bus = FakeBus()
    bus.observe(memory_available=(400 * MIB, 4096 * MIB), swap_available=(1, 100))
    term = {"signal": "swap.available", "value": "10%", "met": True}
    bus.publish_pressure("False", allOf=[term], gracePeriodSeconds=30)
    memory, swap = rows(bus, "signals")
    assert memory["THRESHOLDS"] == "used in 1 combined threshold; see `evictd config check`"
    assert swap["THRESHOLDS"] == memory["THRESHOLDS"]


def test_conditions_have_their_age_and_their_message() -> None:
    bus = FakeBus()
    bus.publish_pressure()
    memory = rows(bus, "conditions")[0]
    assert (memory["CONDITION"], memory["STATUS"], memory["SINCE"]) == (
        "MemoryPressure",
        "True",
        "5m",
    )
    assert "below the hard threshold" in memory["MESSAGE"]


def test_workloads_show_state_usage_and_verdict() -> None:
    bus = FakeBus()
    bus.observe(
        pod("web", stats={"memory": {"workingSetBytes": 512 * MIB}}, startTime=ago(3600)),
        pod("db", uid="5" + WEB[1:], critical=True, requests={"memory": 256 * MIB}),
    )
    ranked = {"pod": pod("web"), "verdict": "Victim", "why": "uses most"}
    bus.decide(ranked)
    bus.evict()
    stopped = {"uid": WEB, "time": ago(120), "signal": "memory.available"}
    bus.publish(topics.STOPPED, stopped, namespace="shop", name="batch")
    web, db, batch = rows(bus, "workloads")
    assert (web["STATE"], web["MEMORY"], web["VERDICT"]) == ("Leaving", "512Mi", "Victim")
    assert (web["AGE"], web["WHY"]) == ("1h", "uses most")
    assert (db["STATE"], db["REQUEST"], db["VERDICT"]) == ("Running", "256Mi", "Critical")
    assert (batch["WORKLOAD"], batch["STATE"], batch["AGE"]) == (
        "shop/batch",
        "Stopped by evictd",
        "2m",
    )


def test_terminated_pod_with_stop_record_is_shown_as_stopped() -> None:
    """An incomplete observation can still list the pod, in a terminal phase."""
    bus = FakeBus()
    bus.observe(pod("web", phase="Succeeded"))
    stopped = {"uid": WEB, "time": ago(120), "signal": "memory.available"}
    bus.publish(topics.STOPPED, stopped, namespace="shop", name="web")
    (web,) = rows(bus, "workloads")
    assert (web["WORKLOAD"], web["STATE"]) == ("shop/web", "Stopped by evictd")
    with pytest.raises(NotFoundError, match=r"shop/web on .* was stopped by evictd"):
        find_running_pod(bus.cache, "web")


def test_dry_run_target_is_shown_as_running() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    bus.evict(dryRun=True)
    assert rows(bus, "workloads")[0]["STATE"] == "Running"
    assert rows(bus, "evictions")[0]["TYPE"] == "Soft (dry run)"


def test_eviction_shows_active_responder_and_deadline() -> None:
    bus = FakeBus()
    bus.evict()
    (row,) = rows(bus, "evictions")
    assert (row["EVICTION"], row["TARGET"], row["STATE"]) == (
        "shop/pod-1-web",
        "shop/web",
        "Running",
    )
    assert (row["RESPONDER"], row["HEARTBEAT"], row["DEADLINE"]) == (DRAIN, "5s", "in 115s")
    assert (row["REQUESTERS"], row["REASON"]) == ("evictd.io/cli", "node maintenance")


def test_the_earlier_of_two_deadlines_is_shown_until_it_has_passed() -> None:
    bus = FakeBus()
    bus.evict(type="SoftWithDeadline", deadlineTime=ago(-30))
    assert rows(bus, "evictions")[0]["DEADLINE"] == "in 30s"
    bus.evict(type="Hard", deadlineTime=ago(30))
    assert rows(bus, "evictions")[0]["DEADLINE"] == "in 115s"


def test_finished_eviction_has_no_deadline() -> None:
    bus = FakeBus()
    bus.evict(conditions=EVICTED)
    (row,) = rows(bus, "evictions")
    assert (row["STATE"], row["DEADLINE"]) == ("Evicted", "-")
    bus.evict(conditions=failed("NoFurtherResponder", "no responders remain"))
    assert rows(bus, "evictions")[0]["STATE"] == "Failed: no responder stopped it"


def test_request_state_follows_its_status() -> None:
    bus = FakeBus()
    bus.request()
    assert rows(bus, "requests")[0]["STATE"] == "no status yet"
    pending = (condition("Failed", "False"), condition("TargetEvicted", "False"))
    bus.publish_status(*pending)
    assert rows(bus, "requests")[0]["STATE"] == "Awaiting"
    bus.publish_status(*pending, eviction=REFERENCE)
    (row,) = rows(bus, "requests")
    assert (row["STATE"], row["EVICTION"], row["AGE"]) == ("Running", "pod-1-web", "60s")
    bus.publish_status(*EVICTED, eviction=REFERENCE)
    assert rows(bus, "requests")[0]["STATE"] == "Evicted"
    bus.publish_status(*failed("EvictionInvalid", "critical"))
    assert rows(bus, "requests")[0]["STATE"] == "Failed: invalid request"
    (item,) = evictions.list_requests(bus.cache, NOW)
    assert item.document["status"]["uid"] == "1d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
    assert item.document["spec"]["requester"] == "evictd.io/cli"


def test_builtin_registered_and_declared_responders_are_listed() -> None:
    bus = FakeBus()
    bus.publish(topics.WORKER, {"worker": "all", "status": "ready"}, worker="all")
    named = [{"name": DRAIN, "priority": 10000}, {"name": "acme.io/copy", "priority": 5000}]
    bus.observe(pod("web", evictionResponders=named))
    registration = {
        "status": "ready",
        "selector": {"matchLabels": {"app": "web"}},
        "startDeadlineSeconds": 630,
    }
    bus.publish(topics.REGISTRATION, registration, domain="acme.io", key="drain")
    bus.evict()
    built_in, drain, copy = rows(bus, "responders")
    assert (built_in["RESPONDER"], built_in["STATUS"]) == (DEFAULT_RESPONDER, "ready")
    assert (drain["RESPONDER"], drain["STATUS"], drain["WORKLOADS"]) == (DRAIN, "ready", "app=web")
    assert drain["ACTIVE IN"] == "pod-1-web"
    assert (drain["PRIORITY"], drain["START DEADLINE"]) == ("10000", "10m30s")
    assert (copy["STATUS"], copy["PRIORITY"], copy["WORKLOADS"]) == (
        "not registered",
        "5000",
        "shop/web",
    )


def test_native_responder_needs_no_registration_unless_an_annotation_names_it() -> None:
    bus, declared = FakeBus(), [{"name": DRAIN, "priority": 10000}]
    native = pod("web", evictionResponders=declared, nativeResponders=[DRAIN])
    bus.observe(native)
    assert [row["STATUS"] for row in rows(bus, "responders")] == ["native"]
    bus.observe(native, pod("db", evictionResponders=declared))
    assert [row["STATUS"] for row in rows(bus, "responders")] == ["not registered"]


def test_stopped_workload_lookup_lists_alternatives() -> None:
    web = ("edge-7", PodReference(namespace="shop", name="web", uid="a"))
    assert find_stopped_pod([web], "web") == web
    with pytest.raises(
        NotFoundError, match=r"^'db' is not among the workloads stopped by evictd: shop/web$"
    ):
        find_stopped_pod([web], "db")
    with pytest.raises(NotFoundError, match=r"^no workloads are stopped by evictd$"):
        find_stopped_pod([], "db")


def test_responder_without_selector_matches_all() -> None:
    bus = FakeBus()
    bus.publish(topics.REGISTRATION, {"status": "lost"}, domain="acme.io", key="drain")
    (row,) = rows(bus, "responders")
    assert (row["STATUS"], row["WORKLOADS"], row["START DEADLINE"]) == ("lost", "all", "20m")


def test_each_node_has_a_row() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    bus.observe(node="other")
    bus.publish_pressure()
    bus.decide()
    bus.evict()
    here, other = rows(bus, "nodes")
    assert (here["NODE"], here["MODE"], here["CONDITIONS"]) == (NODE, "act", "MemoryPressure")
    assert (here["WORKLOADS"], here["EVICTIONS"], here["OBSERVED"]) == ("1", "1", "10s")
    assert (other["MODE"], other["CONDITIONS"]) == ("-", "Unknown")


def test_worker_shows_loop_lag() -> None:
    bus = FakeBus()
    status = {"worker": "all", "status": "ready", "startTime": ago(90), "lag": {"loop": 0.25}}
    bus.publish(topics.WORKER, status, worker="all")
    (row,) = rows(bus, "workers")
    assert (row["WORKER"], row["STATUS"], row["UP"], row["LAG"]) == (
        "all",
        "ready",
        "90s",
        "0.25s",
    )
    assert row["STATISTICS"] == "loop=0.25"


def test_stall_percentages_are_not_formatted_as_bytes() -> None:
    assert formatting.format_optional_reading("psi.memory.full.avg10", 99.5) == "99.5"
    assert formatting.format_optional_reading("nodefs.available", 10 * MIB) == "10Mi"


def test_invalid_messages_are_reported_without_hiding_rows() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    for number in range(UNREADABLE_SHOWN_MAX + 2):
        bus.publish(topics.PRESSURE, {"node": 5}, node=f"odd-{number}")
    lines = [*format_unreadable(bus.cache)]
    assert lines[0].startswith(
        "invalid message on evictd/v1/odd-0/pressure: $.node: Expected `str`"
    )
    assert lines[-1] == "2 more invalid messages"
    assert len(rows(bus, "workloads")) == 1


def test_withdrawal_and_dry_run_are_not_shown_as_failures() -> None:
    bus = FakeBus()
    for reason, state in {
        "CanceledDueToNoRequesters": "Canceled",
        "DryRun": "Dry run finished",
    }.items():
        bus.evict(conditions=failed(reason, ""))
        assert rows(bus, "evictions")[0]["STATE"] == state
