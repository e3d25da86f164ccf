"""`evictd status`, with and without a broker."""

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from click.testing import Result
from msgspec import structs
from tests.unit.interfaces.cli.journals import evictions, journal_with
from tests.unit.interfaces.cli.status_screens import (
    CONFIGURATION,
    node_status,
    offline_screen,
    sample,
    screen,
)
from tests.unit.interfaces.views.bus import (
    DRAIN,
    EVICTED,
    EVICTION,
    FORECAST,
    MIB,
    NODE,
    NOW,
    WEB,
    FakeBus,
    ago,
    pod,
)

from evictd.config import load_text
from evictd.core.errors import HostError, PeerError
from evictd.framework.health import Liveness
from evictd.framework.journal.store import Store
from evictd.interfaces.cli import offline_status, status
from evictd.interfaces.views.configuration.running_configuration import describe_inactive_settings
from evictd.interfaces.views.status import NodeStatus, list_other_nodes
from evictd.system.clock import SystemClock
from evictd_schemas import Observation, topics
from evictd_schemas.configuration import Configuration, Signals

Run = Callable[..., Result]
PRESSURE_MESSAGE = "memory.available is 400Mi, below the hard threshold 500Mi"
EVICTING = f"evicting:    shop/web: {DRAIN} is active, deadline in 115s: copied 3 of 7 volumes"
AUTOMATIC = "when there is enough headroom"
LATER = "in 60s at the earliest"
MANUAL = "only manually"
IF_RUNNING = "if evictd runs again and it still exists"


def test_pressure_shows_condition_eviction_and_next_victim() -> None:
    """A workload that another requester is already evicting is not the next victim."""
    bus = FakeBus()
    bus.observe(pod("web"), memory_available=(400 * MIB, 4096 * MIB))
    bus.publish_pressure()
    bus.decide(
        {"pod": pod("db"), "verdict": "Critical", "why": "is critical"},
        {"pod": pod("web"), "verdict": "Candidate", "why": "uses most"},
        {"pod": pod("cache"), "verdict": "Candidate", "why": "uses least"},
    )
    bus.evict()
    bus.publish(topics.WORKER, {"worker": "all", "status": "ready"}, worker="all")
    assert screen(bus) == [
        f"{NODE}: mode act, observed 10s ago",
        "routine:     the host is short of memory (for 5m)",
        "conditions:  MemoryPressure",
        f"             MemoryPressure True for 5m: {PRESSURE_MESSAGE}",
        "available:   memory 400Mi of 4Gi",
        EVICTING,
        "stopped:     none",
        "next:        shop/cache: uses least",
        "workers:     all in one process",
    ]


def test_condition_in_its_transition_period_is_not_shown_as_pressure() -> None:
    bus = FakeBus()
    bus.observe(pod("web"), memory_available=(3000 * MIB, 4096 * MIB))
    bus.publish_pressure(met=False)
    assert screen(bus)[2] == "conditions:  no pressure"
    assert screen(bus)[3].lstrip().startswith("MemoryPressure has ended: ")
    (condition,) = node_status(bus).conditions
    assert (condition.status, condition.clearing) == ("True", True)


def test_what_is_down_comes_first() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    bus.publish_pressure("False")
    times = {"time": ago(30), "since": ago(30)}
    restart = {"pod": pod("web"), "cause": "Start", "failure": "Crashing", **times}
    worker = {"worker": "all", "status": "ready", "outages": [restart]}
    bus.publish(topics.WORKER, worker, worker="all")
    bus.publish(topics.STOPPED, {"uid": "1", "time": restart["time"]}, namespace="shop", name="db")
    assert screen(bus)[1:7] == [
        "urgent:      shop/web keeps crashing after its restart (for 30s)",
        "             evictd started it 20 s ago",
        "             check its log; if it may stay down, run `evictd forget shop/web`",
        "routine:     shop/db is stopped (for 30s)",
        f"stopped:     shop/db for 30s; will be restored {MANUAL}",
        "conditions:  no pressure",
    ]


def test_forecast_replaces_the_next_victim_until_its_eviction_begins() -> None:
    bus = FakeBus()
    bus.observe(pod("web"), memory_available=(400 * MIB, 4096 * MIB))
    bus.publish_pressure("False")
    bus.decide({"pod": pod("batch"), "verdict": "Candidate", "why": "low"}, forecasts=[FORECAST])
    detail = (
        "It uses 540Mi and adds 8Mi per second, which will leave the host with less than 100Mi."
    )
    assert screen(bus)[1:7] == [
        "routine:     shop/web is growing",
        "forecast:    shop/web is growing; evictd will stop it in about 20 s.",
        f"             {detail}",
        "conditions:  no pressure",
        "available:   memory 400Mi of 4Gi",
        "stopped:     none",
    ]
    assert "batch" not in "".join(screen(bus))
    bus.evict()
    assert node_status(bus).forecasts == ()


def test_ignored_restart_level_is_a_note() -> None:
    bus = FakeBus()
    bus.observe(pod("web", restartAbove="100Mi"), pod("api", EVICTION, restartAbove="80%"))
    bus.decide(raisedRestartLevels={WEB: 220 * MIB})
    web, api = (line for line in screen(bus) if line.startswith("note:"))
    assert "shop/web: restartAbove 100Mi is ignored: it needs more" in web
    assert "may use 220Mi" in web
    assert "shop/api: restartAbove 80% is ignored: it has no memory limit" in api


def test_rejected_label_is_a_note() -> None:
    bus = FakeBus()
    bus.observe(pod("web", labelProblems=["unknown label evictd.\x1b"]), pod("api", EVICTION))
    assert [line for line in screen(bus) if line.startswith("note:")] == [
        "note:        shop/web: unknown label evictd.\\x1b"
    ]


def test_single_process_names_its_gateway() -> None:
    bus = FakeBus()
    worker = {"worker": "all", "status": "ready", "gateway": {"serving": True}}
    bus.publish(topics.WORKER, worker, worker="all")
    assert "workers:     all in one process, with the gateway" in screen(bus)


def test_removed_node_is_not_listed_for_its_finished_evictions() -> None:
    bus = FakeBus()
    bus.evict()
    assert [item.node for item in list_other_nodes(bus.cache, "local", NOW)] == [NODE]
    bus.evict(conditions=EVICTED)
    assert list(list_other_nodes(bus.cache, "local", NOW)) == []


def test_ranking_is_computed_without_pressure() -> None:
    bus = FakeBus()
    used = {"memory": {"workingSetBytes": 512 * MIB}}
    bus.observe(pod("web", stats=used), memory_available=(3000 * MIB, 4096 * MIB))
    bus.publish_pressure("False")
    bus.decide(mode="observe", action="None")
    lines = screen(bus)
    assert "conditions:  no pressure" in lines
    (following,) = (line for line in lines if line.startswith("next:"))
    assert following.startswith("next:        shop/web (nothing is stopped in mode observe): ")


def test_stopped_workloads_show_when_they_restart() -> None:
    bus = FakeBus()
    stopped = {"uid": WEB, "time": ago(300), "signal": "memory.available"}
    bus.publish(topics.STOPPED, stopped, namespace="shop", name="web")
    later = {**stopped, "nextTryTime": ago(-60)}
    bus.publish(topics.STOPPED, later, namespace="shop", name="batch")
    manual = {**stopped, "restore": "manual"}
    bus.publish(topics.STOPPED, manual, namespace="shop", name="once")
    requested = {"uid": WEB, "time": ago(300)}
    bus.publish(topics.STOPPED, requested, namespace="shop", name="moved")
    stopped_lines = [line for line in screen(bus) if line.startswith("stopped:")]
    assert stopped_lines == [
        f"stopped:     shop/batch for 5m, low memory.available; will be restored {LATER}",
        "stopped:     shop/moved for 5m; will be restored only manually",
        f"stopped:     shop/once for 5m, low memory.available; will be restored {MANUAL}",
        f"stopped:     shop/web for 5m, low memory.available; will be restored {AUTOMATIC}",
    ]


def test_missing_lost_and_late_workers_are_listed() -> None:
    bus = FakeBus()
    for worker in ("collector", "evaluator", "controller", "responder"):
        bus.publish(topics.WORKER, {"worker": worker, "status": "ready"}, worker=worker)
    bus.publish(topics.WORKER, {"worker": "responder", "status": "lost"}, worker="responder")
    late = {"worker": "evaluator", "status": "ready", "epoch": 2, "lag": {"loop": 4.5}}
    bus.publish(topics.WORKER, late | {"machine": "m1"}, worker="evaluator")
    behind = {
        "worker": "controller",
        "status": "ready",
        "epoch": 2,
        "message": "journal write failed",
    }
    bus.publish(topics.WORKER, behind | {"machine": "m1"}, worker="controller")
    bus.publish_pressure("False")
    assert [problem.detail for problem in node_status(bus).problems] == [
        "the responder is not connected to the broker",
        "the evictor is not connected to the broker",
        "journal write failed",
    ]
    assert screen(bus)[-2:] == [
        "workers:     collector (custom), controller, evaluator",
        "note:        evaluator: event loop lagged by 4.5 s",
    ]


def test_node_without_workers_shows_the_serving_node() -> None:
    bus = FakeBus()
    serving = {"worker": "all", "status": "ready", "serves": ["edge-1", "ed*"]}
    bus.publish(topics.WORKER, serving, node="edge-1", worker="all")
    bus.publish(topics.WORKER, {**serving, "serves": ["far"]}, node="far", worker="all")
    bus.publish(topics.WORKER, {**serving, "status": "lost"}, node="edge-2", worker="all")
    assert "workers:     managed by evictd on node edge-1" in screen(bus)


def test_other_nodes_are_listed_up_to_a_limit() -> None:
    bus = FakeBus()
    for number in range(status.OTHER_NODES_MAX + 2):
        bus.observe(node=f"edge-{number:02}")
    lines = [*status.format_other_nodes(node_status(bus).others)]
    assert lines[0] == "also:        edge-00: Unknown; urgent: NodeUnknown"
    assert lines[-1] == "also:        2 more; see `evictd get nodes`"
    assert len(lines) == status.OTHER_NODES_MAX + 1


def write_heartbeat(host_root: Path, worker: str, seconds_ago: float) -> None:
    moment = time.clock_gettime(time.CLOCK_BOOTTIME) - seconds_ago
    (host_root / "run" / f"{worker}.alive").write_text(f"{moment:.3f}\n")


def test_offline_status_uses_journal_heartbeats_and_sample(host_root: Path) -> None:
    write_heartbeat(host_root, "controller", 0)
    write_heartbeat(host_root, "evictor", 100)
    path = journal_with(host_root, *evictions(*EVICTED), running=evictions())
    used = {"memory": {"workingSetBytes": 512 * MIB}}
    lines = offline_screen(path, sample(pod("cache", stats=used)))
    assert lines[0] == f"{NODE}: mode observe, observed 0s ago"
    assert lines[1] == "urgent:      the host may be unprotected"
    assert "; evictor has written no heartbeat for 1" in lines[2]
    assert lines[-6:] == [
        f"{EVICTING} (from the journal)",
        "stopped:     none",
        lines[-4],
        "last 24h:    1 automatic eviction",
        f"evicted:     shop/web on {NODE}, 20s ago: node maintenance",
        "workers:     controller (alive)",
    ]
    assert lines[-4].startswith("next:        shop/cache (nothing is stopped in mode observe): ")


@pytest.mark.parametrize(
    ("restore", "pods", "text"),
    [
        ("auto", (), f"will be restored {AUTOMATIC}, {IF_RUNNING}"),
        ("manual", (), f"will be restored {MANUAL}, {IF_RUNNING}"),
        ("auto", (pod("web"),), "none"),
        (None, (), "none"),
    ],
    ids=["automatic", "manual", "running again", "forgotten"],
)
def test_offline_stops_are_the_records_of_the_responder(host_root, restore, pods, text):
    path = journal_with(host_root, *evictions(*EVICTED))
    record = {"uid": WEB, "time": ago(20), "signal": "memory.available", "restore": restore}
    topic = topics.STOPPED.at(NODE, namespace="shop", name="web")
    store = Store(path.with_name("responder.journal"))
    store.open()
    store.write([], {}, None, records={topic: msgspec.json.encode(record)} if restore else {})
    store.close()

    configuration = structs.replace(CONFIGURATION, state_directory=str(path.parent))
    reported = offline_status.build_offline_status(configuration, sample(*pods), path, NOW)
    (line,) = (line for line in status.format_status(reported, NOW) if line.startswith("stopped:"))
    assert line.endswith(text)


def test_offline_conditions_come_from_the_sample(host_root: Path) -> None:
    configuration = structs.replace(CONFIGURATION, eviction_hard=Signals(memory_available="500Mi"))
    reported = offline_status.build_offline_status(configuration, sample(), host_root / "none", NOW)
    assert [one.type for one in reported.conditions if one.status == "True"] == ["MemoryPressure"]
    assert "conditions:  MemoryPressure" in [*status.format_status(reported, NOW)]


def test_offline_failing_sources_are_listed(host_root: Path) -> None:
    host_sample = sample(failures={"systemd": "refused"}, silent=("docker does not answer",))
    assert offline_screen(host_root / "none", host_sample)[-2:] == [
        "note:        systemd: refused",
        "note:        docker does not answer",
    ]


@pytest.mark.parametrize("text", [b"no database " * 100, b""])
def test_unreadable_journal_does_not_hide_workers(text: bytes, host_root: Path) -> None:
    path = host_root / "state" / "controller.journal"
    path.write_bytes(text)
    write_heartbeat(host_root, "evictor", 0)
    (host_root / "run" / "responder.alive").write_text("soon")
    lines = offline_screen(path)
    reported = next((line for line in lines if line.startswith("journal: ")), "")
    assert bool(text) == (f"{path} cannot be read" in reported)
    assert lines[-1] == "workers:     evictor (alive)"
    assert lines[2].endswith(f"; responder: {host_root}/run/responder.alive cannot be read")


@pytest.mark.parametrize("text", ["{", '{"port": []}', '["port"]', '{"port": null}'])
def test_corrupt_broker_record_falls_back_to_offline_status(
    text: str, offline_run: Run, host_root: Path
) -> None:
    (host_root / "state" / "broker-record.json").write_text(text)
    result = offline_run("status")
    assert result.exit_code == 5
    assert "broker" in result.stderr
    assert "none running on this host" in result.stdout


def test_host_without_evictd_exits_5(offline_run: Run) -> None:
    for arguments in ((), ("status",)):
        result = offline_run(*arguments)
        assert result.exit_code == 5
        assert "start `evictd up`, or specify a broker" in result.stderr
        assert "none running on this host" in result.stdout
        assert "missing or unreadable" in result.stdout


def test_json_is_one_object_with_and_without_a_broker(offline_run: Run) -> None:
    result = offline_run("status", "-o", "json")
    assert result.exit_code == 5
    reported = msgspec.json.decode(result.stdout, type=NodeStatus)
    assert (reported.node, reported.source, reported.workers) == (NODE, "machine", ())
    bus = FakeBus()
    bus.evict()
    assert node_status(bus).running_evictions[0].responder == DRAIN
    assert msgspec.json.decode(msgspec.json.encode(node_status(bus)))["leaving"][0]["name"] == "web"


def test_unencodable_characters_are_escaped(
    evictd_process: Callable[..., subprocess.CompletedProcess[str]],
) -> None:
    odd = {"EVICTD_STATEFOLDER": "/nowhere/…", "EVICTD_NODE": NODE}
    result = evictd_process("status", **odd, PYTHONIOENCODING="latin-1")
    assert (result.returncode, "Traceback" in result.stderr) == (5, False)
    assert "/nowhere/\\u2026" in result.stdout


def test_unresponsive_source_is_listed(host_root: Path) -> None:
    bus = FakeBus()
    lag = {"collector docker waiting": 12.5, "collector workload storage waiting": 90.0}
    status = {"worker": "all", "status": "ready", "lag": {**lag, "broker": 0.01, "looks": 400}}
    bus.publish(topics.WORKER, status, worker="all")
    assert node_status(bus).notes == ("all: docker had not answered for 12.5 s",)
    updated = {**status, "epoch": 2, "message": "docker does not answer"}
    bus.publish(topics.WORKER, updated, worker="all")
    assert node_status(bus).problems[0].detail.endswith("; docker does not answer")


def test_old_evictions_are_omitted(host_root: Path) -> None:
    path = journal_with(host_root, *evictions(*EVICTED))
    lines = offline_screen(path, now=NOW.replace(year=NOW.year + 1))
    assert "evicted:     nothing in the last day" in lines
    assert "stopped:     none" in lines


def test_unprivileged_user_is_advised_to_use_sudo(
    offline_run: Run, host_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("evictd.app.credentials.SYSTEM_STATE", host_root)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    result = offline_run("get", "nodes")
    assert isinstance(result.exception, PeerError)
    assert "evictd runs as root on this host, so try sudo" in str(result.exception)


def test_vanishing_liveness_file_is_ignored(
    host_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_heartbeat(host_root, "controller", 0)

    def vanished(file: Path) -> float:
        file.unlink()
        raise HostError(str(file))

    monkeypatch.setattr(offline_status, "read_heartbeat", vanished)
    assert offline_status.read_heartbeat_ages() == {}


def test_killed_worker_is_not_alive_despite_a_recent_heartbeat(
    host_root: Path, offline_run: Run
) -> None:
    liveness = Liveness(host_root / "run", {}, SystemClock())
    for _ in range(2):
        liveness._write(host_root / "run", ["evictor"])
        assert "workers:     evictor (alive)" in offline_screen(host_root / "none")
    liveness._locks["evictor"].close()  # as the kernel does for a killed process
    lines = offline_screen(host_root / "none")
    assert lines[-1].startswith("workers:     none running")
    assert lines[2].lstrip() == "evictd does not answer; evictor has exited without shutting down"
    assert offline_run("health").exit_code == HostError.exit_code


def test_offline_status_obeys_stored_holds(host_root: Path) -> None:
    holds = {
        "evictd.io/cli/hold": {"verb": "Hold", "includeHard": True},
        "evictd.io/cli/old": {"verb": "Hold", "until": ago(1)},
    }
    stored = msgspec.json.encode({NODE: {"holds": holds}})
    (host_root / "state" / "accepted-holds.json").write_bytes(stored)
    configuration = structs.replace(CONFIGURATION, state_directory=str(host_root / "state"))
    reported = offline_status.build_offline_status(
        configuration, sample(pod("cache")), host_root / "none", NOW
    )
    assert reported.holds == (
        "every workload is on hold until released, even for hard evictions, by evictd.io/cli",
    )
    assert reported.next is None


def test_reported_file_hold_is_shown_and_its_workload_is_not_next() -> None:
    bus = FakeBus()
    bus.observe(pod("web"), memory_available=(400 * MIB, 4096 * MIB))
    bus.publish_pressure()
    assert node_status(bus).next is not None
    hold = {"verb": "Hold", "target": "shop/web", "includeHard": True}
    worker = {"worker": "all", "status": "ready", "fileHolds": [hold]}
    bus.publish(topics.WORKER, worker, worker="all")
    reported = node_status(bus)
    assert reported.holds == (
        "shop/web is on hold until released, even for hard evictions, by the node's hold file",
    )
    assert reported.next is None


def test_hold_that_expires_beyond_the_last_utc_time_is_listed_once() -> None:
    bus = FakeBus()
    hold = {"verb": "Hold", "until": "9999-12-31T23:59:59-23:00"}
    bus.publish(topics.OPERATOR_COMMAND, hold, domain="acme.io", key="ops", name="hold")
    answer = {"wish": "acme.io/ops/hold", "verb": "Hold", "until": "9999-12-31T23:59:59Z"}
    bus.decide(wishes=[{**answer, "state": "InForce", "message": "on hold"}])
    assert node_status(bus).holds == ("on hold, by acme.io/ops",)


def test_workload_behind_a_protected_proxy_is_evictable_as_the_cause(host_root: Path) -> None:
    needs = {"dependsOn": ["shop/web"], "inferredDependencies": ["shop/web"]}
    pods = (pod("web"), pod("nginx", uid="nginx", protected=True, **needs))
    configuration, bus = Configuration(candidates="all"), FakeBus()
    bus.observe(*pods, memory_available=(3000 * MIB, 4096 * MIB))
    bus.publish_pressure("False")
    expected = "next:        only a workload that causes the pressure; see `evictd rank`"
    for reported in (
        node_status(bus, configuration),
        offline_status.build_offline_status(configuration, sample(*pods), host_root / "none", NOW),
    ):
        assert reported.only_as_cause == ("shop/web",)
        assert expected in status.format_status(reported, NOW)


@pytest.mark.parametrize(("setting", "names"), [("evict", ("shop/web",)), ("steer", ())])
def test_last_resort_reaches_an_unlisted_workload(setting: str, names: tuple[str, ...]) -> None:
    bus = FakeBus()
    bus.observe({**pod("web"), "labelled": False}, memory_available=(400 * MIB, 4096 * MIB))
    bus.publish_pressure("False")
    configuration = load_text(f"lastResort: {setting}", "f").configuration
    assert node_status(bus, configuration).only_as_cause == names


def test_settings_that_cannot_act_are_named() -> None:
    text = """
    thresholds: [{name: data, signal: "disk:mnt:dtaa.available", below: 5%}]
    reclaim: {truncateLogs: {above: 50Mi}}
    """
    observation = Observation(node=NODE, time=NOW, signals={})
    step, disk = describe_inactive_settings(load_text(text, "f").configuration, observation)
    assert step == "reclaim.truncateLogs: has no effect unless you set enabled: true"
    assert "never met; check that /mnt/dtaa is the mount point" in disk
