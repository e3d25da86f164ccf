"""`evictd report`, from bus messages through the pressure log to its output."""

import json
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any
from uuid import uuid4

import msgspec
import pytest
from click.testing import Result
from tests.unit.interfaces.cli.recorded_incidents import NODE, NOW, event, pressure, record

from evictd.app import event_log
from evictd.app.pressure_log import CONDITIONS
from evictd.bus import Delivery
from evictd.core.errors import NotFoundError
from evictd.core.text.advice import build_disk_offender, build_offender
from evictd.workers.collector.oom_kills.reports import KillReporter
from evictd_schemas import OomKill, Pod, PodReference, topics
from evictd_schemas.events.offender import Excess

Run = Callable[..., Result]


def last_at(hours_ago: float) -> str:
    return f"(last at {NOW - timedelta(hours=hours_ago):%Y-%m-%dT%H:%M:%SZ})"


def oom_kill(hours_ago: float, limit: str = "host") -> Delivery:
    victim = PodReference(namespace="shop", name="db", uid=str(uuid4()))
    kill = OomKill(pod=victim, time=NOW - timedelta(hours=hours_ago), limit=limit)
    (effect,) = KillReporter(NODE, lambda: None).report(kill, None)
    return Delivery(topic=effect.topic, payload=msgspec.json.encode(effect.event))


def report(run: Run, *options: str) -> Any:
    return json.loads(run("report", "-o", "json", *options).stdout)


def reasons(document: Any) -> list[list[str]]:
    return [[item["reason"] for item in episode["events"]] for episode in document["episodes"]]


def test_kill_at_a_workloads_own_limit_is_outside_the_hosts_episode(
    offline_run: Run, host_root: Path
) -> None:
    record(host_root, pressure(3, "True"), oom_kill(2, "workload"), oom_kill(1))
    document = report(offline_run)
    assert reasons(document) == [["SystemOOM"]]
    assert [item["atOwnLimit"] for item in document["outsideEpisodes"]] == [True]


def test_episode_ends_when_its_node_is_removed(offline_run: Run, host_root: Path) -> None:
    removal = Delivery(topic=topics.PRESSURE.at("demo-7"), payload=b"")
    record(host_root, pressure(1, "True", "demo-7"), removal)
    assert ", the node was removed after 1h" in offline_run("report", "--node", "demo-7").stdout


def test_episode_of_a_silent_node_is_not_shown_as_ongoing(
    offline_run: Run, host_root: Path
) -> None:
    record(host_root, pressure(3, "True"), pressure(2, "Unknown"))
    assert ", the node stopped reporting at " in offline_run("report").stdout
    assert report(offline_run, "--since", "1h")["episodes"] == []


def test_events_are_grouped_by_episode(offline_run: Run, host_root: Path) -> None:
    record(
        host_root,
        *(pressure(200, "True"), pressure(199, "False")),
        *(pressure(9, "True"), event(9, "EvictionRequested"), oom_kill(8.5), pressure(8, "False")),
        *(event(7, "Evicted"), event(7, "Evicted"), oom_kill(6), oom_kill(5)),
        *(pressure(4, "True"), event(3, "Restored")),
    )
    document = report(offline_run)
    assert reasons(document) == [["EvictionRequested", "SystemOOM", "Evicted", "Restored"], []]
    assert [item["workloads"] for item in document["outsideEpisodes"]] == [["shop/db"]] * 2
    totals = {"episodes": 2, "evicted": 1, "wouldEvict": 0, "restored": 1, "oomKills": 3}
    assert document["summary"] == totals
    assert len(report(offline_run, "--since", "1h")["episodes"]) == 1
    assert len(report(offline_run, "--since", "inf")["episodes"]) == 3
    text = offline_run("report").stdout
    for phrase in ("cleared after 1h", "not cleared", "shop/db (2 times until", "low\\x1b"):
        assert phrase in text


def test_episode_continues_across_restarts(offline_run: Run, host_root: Path) -> None:
    record(host_root, pressure(5, "True"), event(5, "NothingLeftToEvict"))
    with (host_root / "state" / CONDITIONS).open("a") as file:
        file.write('{"type": "Condi')
    record(host_root, pressure(4, "True"), event(4, "NothingLeftToEvict"))
    record(host_root, pressure(3, "False"))
    assert reasons(report(offline_run)) == [["NothingLeftToEvict"]]
    text = offline_run("report").stdout
    assert "cleared after 2h" in text
    assert "interrupted" in text


def test_other_messages_cannot_displace_an_episode(
    offline_run: Run, host_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_log, "BYTES_MAX", 1000)
    noise = (
        delivery
        for hours in range(50, 0, -1)
        for delivery in (
            oom_kill(hours),
            pressure(hours, "True"),
            pressure(hours, str(hours % 2 == 0), "demo-1"),
            event(hours, "EvictionThresholdMet"),
            event(hours, "Evicted", signal=None),
            event(hours, "Evicted", signal=[1]),
            Delivery(topic=topics.DECISION.at(NODE), payload=b"\xff"),
        )
    )
    record(host_root, pressure(60, "True"), event(60, "Evicted"), *noise)
    document = report(offline_run, "--node", NODE)
    assert reasons(document)[0][:3] == ["Evicted", "EvictionThresholdMet", "SystemOOM"]
    assert document["recordedSince"] == document["episodes"][0]["events"][2]["time"]
    assert max(file.stat().st_size for file in (host_root / "state").iterdir()) < 2000


def test_totals_leave_out_demo_nodes(offline_run: Run, host_root: Path) -> None:
    record(host_root, pressure(2, "True"), pressure(1, "True", "demo-7"))
    assert report(offline_run)["summary"]["episodes"] == 1
    assert "demo" not in offline_run("report").output
    assert report(offline_run, "--node", "demo-7")["episodes"][0]["node"] == "demo-7"


@pytest.mark.parametrize("setting", [("EVICTD_NODE", "demo-7"), ("EVICTD_SERVE", '["demo-7"]')])
def test_totals_include_a_real_host_with_a_demo_name(offline_run, host_root, monkeypatch, setting):
    monkeypatch.setenv(*setting)
    record(host_root, pressure(1, "True", "demo-7"))
    assert report(offline_run)["summary"]["episodes"] == 1


def test_healthy_host_is_distinguished_from_no_records(offline_run: Run, host_root: Path) -> None:
    assert isinstance(offline_run("report").exception, NotFoundError)
    record(host_root, pressure(1, "False"))
    assert report(offline_run)["episodes"] == []
    assert "Complete records begin" in offline_run("report").stdout
    assert "Did you mean 'edge'" in str(offline_run("report", "--node", "egde").exception)


def test_compose_reads_the_controller_volume(
    offline_run: Run, host_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    record(host_root, pressure(1, "True"))
    (host_root / "state").rename(host_root / "controller")
    monkeypatch.setenv("EVICTD_WORKER_STATE", str(host_root))
    assert len(report(offline_run)["episodes"]) == 1


def test_each_ended_process_of_one_episode_counts(offline_run: Run, host_root: Path) -> None:
    record(host_root, pressure(4, "True"), *(event(age, "ProcessEvicted") for age in (3, 2, 1)))
    summary = report(offline_run)["summary"]
    assert (summary["processesEnded"], summary["evicted"]) == (3, 0)


def test_report_opens_with_the_causes_and_not_their_victims(
    offline_run: Run, host_root: Path
) -> None:
    app = {"workload": "shop/app", "excess": "memory", "normal": 61 << 20, "peak": 450 << 20}
    steps = [{"step": "truncateLogs", "taken": ["shop/proxy"]}]
    record(
        host_root,
        event(500, "Evicted", offender=app),
        event(9, "Evicted", offender={**app, "peak": 900 << 20}),
        *(event(age, "Evicted", offender=app) for age in (8, 7)),
        *(event(age, "ReclaimFinished", "nodefs.available", steps=steps) for age in (6, 5)),
        *(event(age, "EvictionLoop", None) for age in (4, 3)),
    )
    text = offline_run("report").stdout
    heading, first, second, end = text.splitlines()[:4]
    assert (heading, end) == ("What to fix:", "")
    assert first == (
        f"  shop/app caused 3 evictions {last_at(7)}: normally 61Mi, peak 450Mi; "
        "set `mem_limit: 250m` in its Compose file"
    )
    assert second.startswith(f"  shop/proxy caused 2 log truncations {last_at(5)}: set `logging: ")
    assert text.count("Repeated evictions") == 1
    assert report(offline_run)["offenders"][0]["incidents"] == {"Evicted": 3}


def test_each_hang_counts_and_runs_of_a_job_share_a_line(offline_run: Run, host_root: Path) -> None:
    def hang(hours_ago: float, name: str) -> Delivery:
        pod = Pod(
            namespace="_",
            name=name,
            uid=name,
            runtime_name=name,
            image="etl:2",
            lacks_restart_policy=True,
        )
        offender = build_offender(pod, Excess.PIDS, peak=64, at_limit=True, ceiling=9_000)
        return event(hours_ago, "StuckAtLimit", "pid.available", offender=offender)

    record(host_root, hang(9, "stoic_curie"), hang(5, "bold_bell"))
    assert offline_run("report").stdout.splitlines()[1] == (
        f"  containers of etl:2 such as _/bold_bell caused 2 hangs {last_at(5)}: "
        "at its limit of 64 PIDs; set `--pids-limit 128` in its run command"
    )


@pytest.mark.parametrize("dry_run", [False, True])
def test_filling_data_disk_is_listed_in_every_mode(
    offline_run: Run, host_root: Path, dry_run: bool
) -> None:
    signal = "disk:mnt:data.available"
    writer = build_disk_offender(signal, Pod(namespace="shop", name="web", uid="1"))
    record(
        host_root,
        *(event(age, "DiskFilling", signal, offender=writer, dryRun=dry_run) for age in (500, 9)),
        event(5, "DiskFull", signal, offender=build_disk_offender(signal, None)),
    )
    assert offline_run("report").stdout.splitlines()[1:3] == [
        (
            f"  unattributed writes to /mnt/data caused 1 full disk {last_at(5)}: "
            "delete old files, or enlarge the disk; see `evictd get disk`"
        ),
        (
            f"  shop/web caused 1 warning of a filling disk {last_at(9)}: "
            "make it delete old files on /mnt/data, or enlarge that disk; see `evictd get disk`"
        ),
    ]
