"""The Docker runtime against responses captured from real Docker and Podman engines."""

import itertools
import json
from contextlib import aclosing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import anyio
import msgspec
import pytest
from tests.unit.runtimes.docker.engine_double import RUNNING, EngineDouble

from evictd.runtimes import ChangeKind, UsageReporter
from evictd.runtimes.docker import DockerRuntime, runtime
from evictd.runtimes.docker.models.engine import EngineInfo
from evictd.runtimes.docker.models.statistics import ContainerStats, to_memory_statistics
from evictd_schemas import MemoryStatistics

FIXTURES = Path(__file__).parents[3] / "fixtures" / "docker"
FILES = {path.name: path.read_text() for path in FIXTURES.iterdir()}
"""Read at import time, because async tests must not block on files."""
NOW = datetime(2026, 11, 30, 8, tzinfo=UTC)


def captured(name: str) -> Any:
    """Load a captured JSON response."""
    return json.loads(FILES[name])


def captured_lines(name: str) -> list[Any]:
    """Load captured events, converting formatted times back to Unix timestamps."""
    events = [json.loads(line) for line in FILES[name].splitlines()]
    return [
        {**event, "time": int(datetime.fromisoformat(event["time"]).timestamp())}
        if isinstance(event["time"], str)
        else event
        for event in events
    ]


async def collect_changes(docker: DockerRuntime) -> list[ChangeKind]:
    """Return the kinds of change reported until the event stream is lost."""
    kinds: list[ChangeKind] = []
    with anyio.fail_after(10):
        async with aclosing(docker.watch()) as changes:
            async for change in changes:
                if change.kind is ChangeKind.LOST:
                    return kinds
                kinds.append(change.kind)
    return kinds


def parse_stats(name: str, host_bytes: int = 0) -> MemoryStatistics | None:
    """Parse captured container stats for a host with the given amount of memory."""
    information = EngineInfo(mem_total=host_bytes)
    return to_memory_statistics(msgspec.convert(captured(name), ContainerStats), information, NOW)


def test_limit_equal_to_host_memory_means_unlimited() -> None:
    assert parse_stats("stats-cgroup-v2-small.json", host_bytes=4051226624) == MemoryStatistics(
        time=NOW,
        usage_bytes=303104,
        working_set_bytes=303104,
        rss_bytes=45056,
        shmem_bytes=0,
    )
    limited = parse_stats("stats-cgroup-v2-small.json", host_bytes=8 << 30)
    assert limited is not None
    assert limited.available_bytes == 4051226624 - 303104


def test_disabled_memory_accounting_yields_no_statistics() -> None:
    assert parse_stats("stats-memory-accounting-off.json") is None


def test_podman_usage_is_marked_as_including_cache() -> None:
    memory = parse_stats("stats-podman-no-stats-map.json", host_bytes=67353804800)
    assert memory is not None
    assert (memory.usage_bytes, memory.working_set_bytes) == (6422528, 6422528)
    assert memory.includes_cache
    assert (memory.rss_bytes, memory.available_bytes) == (None, None)


def test_uint64_max_limit_is_ignored() -> None:
    """Podman reported 2^64 - 1 although a 100 MiB limit was set."""
    memory = parse_stats("stats-podman-uint64-max.json")
    assert memory is not None
    assert (memory.usage_bytes, memory.available_bytes) == (602112, None)


async def test_usage_is_keyed_by_uid_and_omits_containers_without_data(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    ids = {name: double.add(number, name) for number, name in enumerate_names("web", "db", "gone")}
    assert isinstance(docker, UsageReporter)
    references = {found.pod.name: found.reference for found in (await docker.list()).workloads}
    double.statistics = {
        ids["web"]: captured("stats-podman-no-stats-map.json"),
        ids["db"]: captured("stats-memory-accounting-off.json"),
    }
    usage = await docker.usage(tuple(references.values()))
    assert usage.keys() == {references["web"].uid}
    assert usage[references["web"].uid].includes_cache


async def test_shared_stats_of_rootless_podman_on_cgroup_v1_are_ignored(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.information = {**captured("podman-info.json"), "Rootless": True}
    double.statistics = {double.add("1", "web"): captured("stats-podman-no-stats-map.json")}
    references = [found.reference for found in (await docker.list()).workloads]
    assert await docker.usage(references) == {}


def enumerate_names(*names: str) -> list[tuple[str, str]]:
    """Pair each name with a digit from which its container ID is built."""
    return [(str(number), name) for number, name in enumerate(names, start=1)]


@pytest.mark.parametrize("order", tuple(itertools.permutations(range(3))), ids=str)
async def test_oom_kill_is_reported_in_any_event_order(
    order: tuple[int, ...],
    double: EngineDouble,
    docker: DockerRuntime,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(runtime, "RECONNECT_SECONDS", 0.01)
    events = captured_lines("events-oom-and-stop.jsonl")
    double.events = [events[index] for index in order]
    assert set(await collect_changes(docker)) == {ChangeKind.OUT_OF_MEMORY, ChangeKind.ENDED}


async def test_stop_with_restart_always_reports_only_an_exit(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runtime, "RECONNECT_SECONDS", 0.01)
    double.events = captured_lines("events-oom-and-stop.jsonl")[3:]
    assert await collect_changes(docker) == [ChangeKind.ENDED]


async def test_compose_listing_yields_running_containers_and_dependencies(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.listing = captured("containers-list-compose.json")
    for item in double.listing:
        state = {**RUNNING, "Running": item["State"] == "running"}
        config = {"Labels": item["Labels"], "Image": item["Image"]}
        double.inspections[item["Id"]] = {"Id": item["Id"], "State": state, "Config": config}
    listing = await docker.list()
    found = {f"{one.pod.namespace}/{one.pod.name}": one.pod for one in listing.workloads}
    assert {"foo/words", "foo/db", "harbor/postgresql"} <= found.keys()
    assert not any(name.endswith("/job") for name in found)
    assert found["foo/words"].depends_on == ("foo/db",)
    assert listing.complete
    assert not any("size" in call for call in double.calls)


async def test_readiness_comes_from_status_text_on_old_engines(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.listing = captured("containers-list-compose.json")
    for item in double.listing:
        inspection = {
            "Id": item["Id"],
            "State": dict(RUNNING),
            "Config": {"Labels": item["Labels"]},
        }
        double.inspections[item["Id"]] = inspection
    ready = {found.pod.name: found.pod.ready for found in (await docker.list()).workloads}
    assert ready == {"words": True, "db": True, "postgresql": True, "cam": False, "web": False}


async def test_disabled_memory_accounting_names_kernel_parameters(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.information = captured("info-no-memory-cgroup.json")
    (problem,) = (await docker.list()).problems
    assert "cgroup_enable=memory" in problem
    assert "cgroup_memory=1" in problem


async def test_host_with_many_images_supports_pruning(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.information = captured("info-many-images.json")
    assert (await docker.list()).problems == ()
    assert {"danglingImages", "buildCache"} <= docker.reclaim_steps


@pytest.fixture
def podman(double: EngineDouble) -> EngineDouble:
    """Podman 4.3's responses for one container created by the Docker CLI."""
    double.version = captured("podman-version.json")
    double.information = captured("podman-info.json")
    double.listing = captured("podman-containers-list.json")
    inspection = captured("podman-container.json")
    double.inspections[inspection["Id"]] = inspection
    return double


async def test_podman_is_detected_and_gets_default_grace_period(
    podman: EngineDouble, docker: DockerRuntime
) -> None:
    (hold,) = (await docker.list()).workloads
    assert (hold.pod.runtime, docker.name) == ("podman", "podman")
    assert (hold.pod.namespace, hold.pod.name) == ("_", "hold")
    assert (hold.pod.priority, hold.pod.limits) == (-1000, {"memory": 200 << 20})
    assert hold.pod.requests == {}
    assert hold.pod.termination_grace_period_seconds == 10
    assert hold.pod.start_time is not None
    assert hold.paths.writable_layer is not None
    await docker.stop(hold.reference, None)
    assert f"POST containers/{hold.pod.runtime_id}/stop?t=10" in podman.calls


@pytest.mark.parametrize(
    ("listed", "inspected"),
    [("stopping", "stopping"), ("stopping", "running"), ("running", "running")],
    ids=["5.4", "5.8", "6.2"],
)
async def test_stopping_podman_container_is_still_listed(
    podman: EngineDouble, docker: DockerRuntime, listed: str, inspected: str
) -> None:
    """Podman reports it as not running, but its memory is not free yet."""
    (item,) = podman.listing
    item["State"] = listed
    state = podman.inspections[item["Id"]]["State"]
    state |= {"Status": inspected, "Running": False}
    (hold,) = (await docker.list()).workloads
    assert hold.pod.name == "hold"

    await docker.stop(hold.reference, 0)
    assert f"POST containers/{item['Id']}/stop?t=0" in podman.calls


async def test_vfs_storage_driver_has_no_writable_layer_path(
    podman: EngineDouble, docker: DockerRuntime
) -> None:
    (item,) = podman.listing
    podman.inspections[item["Id"]]["GraphDriver"] = {"Name": "vfs", "Data": None}
    listing = await docker.list()
    (hold,) = listing.workloads
    assert listing.complete
    assert hold.paths.writable_layer is None
    assert hold.paths.log_file is not None


async def test_podman_events_report_exits_and_starts(
    podman: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runtime, "RECONNECT_SECONDS", 0.01)
    podman.events = captured_lines("podman-events.jsonl")
    kinds = await collect_changes(docker)
    assert kinds == [ChangeKind.ENDED, ChangeKind.STARTED, ChangeKind.ENDED]
