"""The output of `evictd describe`, and how eviction actions are shown."""

from collections.abc import Iterable

import pytest
from tests.unit.interfaces.views.bus import (
    DRAIN,
    NODE,
    NOW,
    REFERENCE,
    WEB,
    FakeBus,
    ago,
    condition,
    pod,
)

from evictd.interfaces.cli import describe
from evictd.interfaces.cli.resource_selection import ResourceSelection
from evictd.interfaces.operations.name_lookup import find_running_pod
from evictd.interfaces.views.predictions import eviction_plan
from evictd.interfaces.views.resources import describe_output, responders
from evictd.interfaces.views.text import formatting
from evictd_schemas import topics

PENDING = (condition("Failed", "False"), condition("TargetEvicted", "False"))


def parse_fields(lines: Iterable[str]) -> dict[str, str]:
    """Parse the unindented `Label: value` lines."""
    pairs = (line.split(":", 1) for line in lines if ":" in line and not line.startswith(" "))
    return {label: value.strip() for label, value in pairs}


def test_eviction_shows_chain_deadline_and_conditions() -> None:
    bus = FakeBus()
    bus.evict(type="SoftWithDeadline", deadlineTime=ago(-30), round=1)
    (found,) = bus.cache.objects(topics.EVICTION)
    lines = [*describe_output.describe_eviction(found, NOW)]
    fields = parse_fields(lines)
    assert fields["Target"] == f"shop/web ({WEB})"
    assert fields["Requesters"] == "evictd.io/cli (Eviction)"
    assert fields["Reason"] == "node maintenance"
    assert fields["Deadline"] == "2026-11-30 08:10:30 UTC (in 30s)"
    assert fields["Round"] == "2 (the previous responder chain did not evict it)"
    (drain,) = (line for line in lines if DRAIN in line)
    assert drain.split() == [
        DRAIN,
        "10000",
        "Active",
        "60s",
        "5s",
        "in",
        "115s",
        "-",
        "copied",
        "3",
        "of",
        "7",
        "volumes",
    ]
    assert any(line.split()[:2] == ["TargetEvicted", "False"] for line in lines)


def test_retryable_failure_shows_next_retry() -> None:
    bus = FakeBus()
    failure = {"cause": "Budget", "attempts": 3, "nextTryTime": ago(-40)}
    entry = {"name": DRAIN, "startTime": ago(60), "message": "kept", "setback": failure}
    bus.evict(responders=[entry])
    (found,) = bus.cache.objects(topics.EVICTION)
    assert any(
        line.endswith("kept [retry in 40s]")
        for line in describe_output.describe_eviction(found, NOW)
    )


def test_forced_eviction_shows_what_forced_it() -> None:
    bus = FakeBus()
    bus.evict(forced={"by": "evictd.io/node-pressure", "time": ago(7)}, targetResponders=[])
    (found,) = bus.cache.objects(topics.EVICTION)
    lines = [*describe_output.describe_eviction(found, NOW)]
    assert parse_fields(lines)["Forced"] == "by evictd.io/node-pressure 7s ago"
    assert lines[-1] == "  the target workload has not been observed yet"


def test_request_shows_status_and_eviction() -> None:
    bus = FakeBus()
    bus.request(type="SoftWithDeadline", deadlineSeconds=60)
    (found,) = bus.cache.objects(topics.REQUEST)
    assert (
        parse_fields(describe_output.describe_request(bus.cache, found, NOW))["Status"]
        == "no status yet"
    )
    bus.publish_status(*PENDING, eviction=REFERENCE)
    bus.evict()
    lines = [*describe_output.describe_request(bus.cache, found, NOW)]
    fields = parse_fields(lines[: lines.index("")])
    assert (fields["Deadline"], fields["State"]) == ("60 s after it was received", "Running")
    assert parse_fields(lines)["Eviction"] == "shop/pod-1-web"


def test_workload_shows_rank_in_last_decision() -> None:
    bus = FakeBus()
    bus.observe(pod("web", managedBy="systemd", protected=True))
    bus.decide({"pod": pod("web"), "verdict": "Victim", "why": "uses most"})
    node, found = find_running_pod(bus.cache, "web")
    fields = parse_fields(describe_output.describe_workload(bus.cache, node, found, NOW))
    assert fields["Last decision"] == "Victim, number 1 of 1 for memory.available: uses most"
    assert fields["Protection"] == "protected, managed by systemd"


def test_responder_shows_active_evictions() -> None:
    bus = FakeBus()
    bus.evict()
    domain, _, key = DRAIN.partition("/")
    fields = {"status": "ready", "priority": 10000, "selector": {"matchLabels": {"drain": "yes"}}}
    bus.publish(topics.REGISTRATION, fields, domain=domain, key=key)
    (responder,) = responders.list_responders(bus.cache, NOW)
    lines = [*describe_output.describe_responder(bus.cache, responder, NOW)]
    found = parse_fields(lines)
    assert found["Responder"] == DRAIN
    assert found["Status"] == "ready"
    assert found["Workloads"] == "drain=yes"
    assert found["Active in"] == "pod-1-web"
    assert found["Idle timeout"] == "20m"
    assert found["Target"].startswith("shop/web")
    assert any(item.startswith(f"  {DRAIN}") and "Active" in item for item in lines)
    assert DRAIN in ResourceSelection(kind="responders").names_of(responder)


def test_resources_have_json_and_yaml_documents() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    bus.evict()
    eviction = describe.find_resource(
        bus.cache, ResourceSelection(kind="evictions"), "web"
    ).document
    assert eviction["metadata"]["name"] == "pod-1-web"
    assert eviction["node"] == NODE
    workload = describe.find_resource(
        bus.cache, ResourceSelection(kind="workloads"), "shop/web"
    ).document
    assert (workload["node"], workload["name"]) == (NODE, "web")
    domain, _, key = DRAIN.partition("/")
    bus.publish(topics.REGISTRATION, {"status": "ready"}, domain=domain, key=key)
    assert (
        describe.find_resource(bus.cache, ResourceSelection(kind="responders"), DRAIN).document[
            "status"
        ]
        == "ready"
    )
    assert '"node": "edge-7"' in formatting.format_document(workload, "json")
    assert "node: edge-7" in formatting.format_document(workload, "yaml")


def workload_fields(bus: FakeBus) -> dict[str, str]:
    """Parse the `Label: value` lines that describe shop/web."""
    node, found = find_running_pod(bus.cache, "web")
    lines = describe_output.describe_workload(bus.cache, node, found, NOW)
    pairs = (line.split(":", 1) for line in lines if ":" in line)
    return {label: value.strip() for label, value in pairs}


def test_workload_shows_action_group_and_dependencies() -> None:
    bus = FakeBus()
    settings = {"action": "restart", "group": "front", "dependsOn": ["shop/db", "shop/cache"]}
    bus.observe(pod("web", managedBy="systemd unit web.service", **settings))
    fields = workload_fields(bus)
    assert fields["Protection"] == "no, stopped through systemd unit web.service"
    assert (fields["Action"], fields["Group"]) == ("restart", "front")
    assert fields["Depends on"] == "shop/db, shop/cache"


@pytest.mark.parametrize(
    ("action", "expected"),
    [
        ("stop", "the default grace period."),
        ("restart", "Under memory or PID pressure the workload is restarted immediately."),
        ("webhook", "Its webhooks handle the eviction; evictd stops it only in a hard eviction."),
    ],
)
def test_plan_describes_the_eviction_action(action: str, expected: str) -> None:
    bus = FakeBus()
    bus.observe(pod("web", action=action))
    assert [
        *eviction_plan.format_plan(
            eviction_plan.build_plan(bus.cache, *find_running_pod(bus.cache, "web"), ())
        )
    ][-1].endswith(expected)
