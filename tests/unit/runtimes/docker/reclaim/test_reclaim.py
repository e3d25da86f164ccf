"""Which images, containers and logs the reclaim steps remove, and which they keep."""

import re
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import unquote

import anyio
import pytest
from tests.unit.runtimes.docker.image_engine import ImageEngine
from tests.unit.runtimes.docker.reclaim.steps import always_continue, run_step

from evictd.core.text.log_advice import ROTATION_ADVICE, TRUNCATION_EFFECTS
from evictd.core.text.reclaim_descriptions import describe_kept
from evictd.runtimes.docker import DockerRuntime, Engine, runtime
from evictd.runtimes.docker.models.engine import parse_timestamp
from evictd.runtimes.docker.reclaim import log_truncation
from evictd.runtimes.docker.reclaim.log_truncation import truncate_log
from evictd.runtimes.settings import (
    DeadContainers,
    KeepList,
    LongLogs,
    ReclaimOptions,
    UnusedImages,
    WorkloadSettings,
)

WEEK_SECONDS = 7 * 24 * 3600.0
ALL = ReclaimOptions(
    unused_images=UnusedImages(unused_seconds=0, minimum_age_seconds=0),
    dead_containers=DeadContainers(exited_seconds=WEEK_SECONDS),
    long_logs=LongLogs(above_bytes=8192),
    build_cache_seconds=86_400,
)


@pytest.fixture
async def docker(store: ImageEngine, tmp_path: Path) -> AsyncIterator[DockerRuntime]:
    def settings(namespace: str, name: str) -> WorkloadSettings | None:
        return WorkloadSettings(protect=True) if name == "protected" else None

    paths = runtime.DockerPaths(cgroup=tmp_path, proc=tmp_path, own_process=tmp_path)
    docker = DockerRuntime(Engine(store.address), paths=paths, reclaims=ALL, settings_for=settings)
    yield docker
    await docker.close()


async def test_only_unreferenced_registry_images_are_removed(
    store: ImageEngine, docker: DockerRuntime
) -> None:
    base = store.image("base")
    store.image("built", digest=False)
    store.container("1", "web", store.image("web", parent=base))
    store.container("2", "job", store.image("job"), FinishedAt="2020-01-01T00:00:00Z")
    store.image("old", size=70)
    outcome = await run_step(docker, "unusedImages")
    assert (outcome.listed_bytes, outcome.taken, outcome.taken_total) == (70, ("old:1",), 1)
    assert [(kept.reason, kept.listed_bytes, kept.setting) for kept in outcome.kept] == [
        ("InUse", 30, None),
        ("NotPulled", 10, "reclaim.unusedImages.remove"),
    ]
    assert store.deleted == ["old:1"]


async def test_child_images_are_removed_first(store: ImageEngine, docker: DockerRuntime) -> None:
    grandchild = store.image("child", parent=store.image("parent"))
    store.image("grandchild", parent=grandchild)
    assert (await run_step(docker, "unusedImages")).taken == ("grandchild:1", "child:1", "parent:1")


async def test_image_in_use_conflict_is_skipped_without_error(
    store: ImageEngine, docker: DockerRuntime
) -> None:
    store.image("used")
    store.image("old")
    store.in_use.add("used:1")
    outcome = await run_step(docker, "unusedImages")
    assert (outcome.taken, outcome.error) == (("old:1",), None)


async def test_step_ends_when_enough_is_reclaimed(
    store: ImageEngine, docker: DockerRuntime
) -> None:
    store.image("one")
    store.image("two")
    answers = [True, False]

    async def should_continue() -> bool:
        return answers.pop(0)

    outcome = await docker.reclaim(
        "unusedImages", stopped=frozenset(), should_continue=should_continue
    )
    assert outcome.taken_total == 1
    assert store.deleted == ["one:1"]


LONG_AGO = "2020-01-01T00:00:00.123456789Z"


async def test_only_old_unmanaged_containers_are_removed(
    store: ImageEngine, docker: DockerRuntime
) -> None:
    """Kept: recent, running, Compose, protected and evicted, and any with an anonymous volume."""
    dead = store.container("1", "dead", "i", FinishedAt=LONG_AGO)
    store.container("2", "web", "i")
    lately = (datetime.now(UTC) - timedelta(days=6)).isoformat()
    store.container("3", "lately", "i", FinishedAt=lately)
    composed = store.container("4", "shop-web-1", "i", FinishedAt=LONG_AGO)
    labels = {"com.docker.compose.project": "shop"}
    store.inspections[composed]["Config"]["Labels"] = labels
    anonymous = store.container("5", "data", "i", FinishedAt=LONG_AGO)
    store.inspections[anonymous]["Mounts"] = [{"Type": "volume", "Name": "ab" * 32}]
    named = store.container("6", "named", "i", FinishedAt=LONG_AGO)
    store.inspections[named]["Mounts"] = [{"Type": "volume", "Name": "pgdata"}]
    store.container("7", "protected", "i", FinishedAt=LONG_AGO)
    stopped = store.container("8", "stopped", "i", FinishedAt=LONG_AGO)
    managed = store.container("9", "task", "i", FinishedAt=LONG_AGO)
    store.inspections[managed]["Config"]["Labels"] = {"com.docker.swarm.service.name": "web"}
    store.container("a", "never", "i", FinishedAt="0001-01-01T00:00:00Z")
    store.inspections[dead]["SizeRw"] = 99
    outcome = await run_step(docker, "deadContainers", stopped)
    assert sorted(outcome.taken) == ["_/dead", "_/named"]
    assert outcome.listed_bytes == 99
    assert sorted(store.deleted) == sorted([dead, named])
    assert not any("v=" in call for call in store.calls if call.startswith("DELETE"))


async def test_no_container_is_removed_until_stopped_workloads_are_known(
    store: ImageEngine, docker: DockerRuntime
) -> None:
    store.container("1", "dead", "i", FinishedAt=LONG_AGO)
    outcome = await docker.reclaim("deadContainers", stopped=None, should_continue=always_continue)
    assert (
        outcome.error
        == "the list of workloads stopped by evictd has not arrived from the broker yet"
    )
    assert store.deleted == []


@pytest.fixture
def logs(store: ImageEngine, tmp_path: Path) -> dict[str, Path]:
    """Two large logs and a small one below the engine's data root."""
    store.information["DockerRootDir"] = str(tmp_path / "engine")
    paths = {}
    for number, (name, size) in enumerate(
        {"protected": 20_000, "quiet": 100, "local": 20_000}.items()
    ):
        container_id = store.container(str(number), name, "i")
        file = "container.log" if name == "local" else f"{container_id}-json.log"
        paths[name] = tmp_path / "engine/containers" / container_id / file
        paths[name].parent.mkdir(parents=True)
        paths[name].write_bytes(b"x" * size)
    return paths


@pytest.mark.parametrize("is_mounted", [False, True])
async def test_only_large_json_file_logs_are_truncated(
    store: ImageEngine,
    docker: DockerRuntime,
    logs: dict[str, Path],
    monkeypatch: pytest.MonkeyPatch,
    is_mounted: bool,
) -> None:
    if is_mounted:
        monkeypatch.setattr(log_truncation, "MOUNTED_DATA_ROOT", store.information["DockerRootDir"])
        store.information["DockerRootDir"] = "/nowhere/docker"
    outcome = await run_step(docker, "truncateLogs")
    assert (outcome.taken, outcome.error) == (("_/protected",), None)
    assert outcome.listed_bytes >= 20_000
    assert [(await anyio.Path(log).stat()).st_size for log in logs.values()] == [0, 100, 20_000]


@pytest.mark.parametrize(
    ("replicas", "pattern", "truncated"),
    [
        (1, "shop/db", []),
        (1, "shop/db-1", []),
        (2, "shop/db", []),
        (2, "db", []),
        (2, "shop*", []),
        (2, "shop/db-2", ["shop/db-1"]),
        (2, "2" * 12, ["shop/db-1"]),
        (2, "shop/web", ["shop/db-1", "shop/db-2"]),
    ],
)
async def test_kept_log_survives_the_scaling_of_its_service(
    store: ImageEngine, tmp_path: Path, replicas: int, pattern: str, truncated: list[str]
) -> None:
    store.information["DockerRootDir"] = str(tmp_path)
    for number in map(str, range(1, replicas + 1)):
        container_id = store.add(
            number,
            f"shop-db-{number}",
            com_docker_compose_project="shop",
            com_docker_compose_service="db",
            com_docker_compose_container__number=number,
        )
        log = anyio.Path(tmp_path, "containers", container_id, f"{container_id}-json.log")
        await log.parent.mkdir(parents=True)
        await log.write_bytes(b"x" * 20_000)
    settings = LongLogs(above_bytes=8192, kept=KeepList(patterns=(pattern,)))
    docker = DockerRuntime(Engine(store.address), reclaims=ReclaimOptions(long_logs=settings))
    outcome = await run_step(docker, "truncateLogs")
    await docker.close()
    assert (sorted(outcome.taken), outcome.error) == (truncated, None)


@pytest.mark.parametrize("mounted", ["missing", "empty"])
async def test_missing_or_wrong_mount_is_reported_before_any_log_is_large(
    store: ImageEngine,
    docker: DockerRuntime,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    mounted: str,
) -> None:
    await anyio.Path(tmp_path / "empty/containers").mkdir(parents=True)
    monkeypatch.setattr(log_truncation, "MOUNTED_DATA_ROOT", str(tmp_path / mounted))
    store.information["DockerRootDir"] = "/nowhere/docker"
    store.container("1", "web", "i")
    outcome = await run_step(docker, "truncateLogs")
    assert (outcome.error or "").startswith("cannot write to /nowhere/docker/containers; ")
    assert describe_kept([outcome]) == f"truncateLogs: {outcome.error}"


@pytest.mark.parametrize(
    ("settings", "advice"),
    [
        (None, "rotate, or in an emergency set reclaim.truncateLogs.enabled"),
        (
            LongLogs(above_bytes=100 << 20),
            "rotate, or in an emergency lower reclaim.truncateLogs.above",
        ),
        (
            LongLogs(above_bytes=1 << 20, kept=KeepList(patterns=("q*",))),
            "listed in reclaim.truncateLogs.keep",
        ),
    ],
)
async def test_setting_that_keeps_a_large_log_is_advised_first(
    store: ImageEngine, logs: dict[str, Path], settings: LongLogs | None, advice: str
) -> None:
    await anyio.Path(logs["quiet"]).write_bytes(b"x" * (12 << 20))
    store.image("old", size=1 << 30)
    docker = DockerRuntime(Engine(store.address), reclaims=ReclaimOptions(long_logs=settings))
    text = describe_kept([await run_step(docker, step) for step in docker.reclaim_steps])
    await docker.close()
    assert text.startswith(f"reclaim kept 12Mi in the log of _/quiet ({advice}), up to 1Gi in ")
    assert text.endswith(f"{ROTATION_ADVICE}; truncation {TRUNCATION_EFFECTS}")


@pytest.mark.parametrize("settings", [None, LongLogs(above_bytes=1 << 20)])
@pytest.mark.parametrize("reason", ["Rotated", "NotInspected"])
async def test_log_that_may_rotate_is_neither_truncated_nor_suggested(
    store: ImageEngine, logs: dict[str, Path], settings: LongLogs | None, reason: str
) -> None:
    log = anyio.Path(logs["quiet"])
    await log.write_bytes(b"x" * (12 << 20))
    rotation = {"Type": "json-file", "Config": {"max-size": "500m"}}
    store.inspections[log.parent.name]["HostConfig"] = {"LogConfig": rotation}
    if reason == "NotInspected":
        store.refused.add(f"GET containers/{log.parent.name}")
    docker = DockerRuntime(Engine(store.address), reclaims=ReclaimOptions(long_logs=settings))
    outcome = await run_step(docker, "truncateLogs" if settings else "danglingImages")
    await docker.close()
    assert [kept.reason for kept in outcome.kept] == [reason]
    assert "truncat" not in describe_kept([outcome])
    assert (await log.stat()).st_size == 12 << 20


async def test_exited_containers_log_is_truncated_only_if_evictd_stopped_it(
    store: ImageEngine, docker: DockerRuntime, logs: dict[str, Path]
) -> None:
    store.listing[0]["State"] = "exited"
    assert (await run_step(docker, "truncateLogs")).taken == ()
    outcome = await run_step(docker, "truncateLogs", logs["protected"].parent.name)
    assert outcome.taken == ("_/protected",)


def test_open_log_continues_at_start_after_truncation(
    logs: dict[str, Path], tmp_path: Path
) -> None:
    with logs["protected"].open("ab") as engine_handle:
        assert truncate_log(str(tmp_path / "engine"), str(logs["protected"]))
        engine_handle.write(b"after\n")
    assert logs["protected"].read_bytes() == b"after\n"


@pytest.mark.parametrize(
    "trick", ["outside", "link", "directory link", "dots", "twice", "directory"]
)
def test_only_regular_files_below_data_root_are_truncated(trick: str, tmp_path: Path) -> None:
    data_root, elsewhere = tmp_path / "engine", tmp_path / "elsewhere"
    (data_root / "containers").mkdir(parents=True)
    elsewhere.mkdir()
    precious = elsewhere / "precious"
    precious.write_bytes(b"x" * 20_000)
    log = data_root / "containers" / "json.log"
    match trick:
        case "outside":
            log = precious
        case "link":
            log.symlink_to(precious)
        case "directory link":
            (data_root / "linked").symlink_to(elsewhere)
            log = data_root / "linked" / "precious"
        case "dots":
            log = data_root / ".." / "elsewhere" / "precious"
        case "twice":
            log.hardlink_to(precious)
        case "directory":
            log.mkdir()
    assert not truncate_log(str(data_root), str(log))
    assert precious.stat().st_size == 20_000


async def test_dry_run_lists_items_without_deleting(
    store: ImageEngine, docker: DockerRuntime
) -> None:
    store.image("old", size=70)
    store.image("bare", tagged=False, digest=False, size=30)
    store.container("1", "dead", "i", FinishedAt=LONG_AGO)
    outcomes = [
        await docker.preview_reclaim(step, stopped=frozenset())
        for step in ("danglingImages", "buildCache", "unusedImages", "deadContainers", "volumes")
    ]
    assert [(one.taken, one.listed_bytes, one.error) for one in outcomes] == [
        (("sha256:bare",), 30, None),
        (("old", "never"), 6, None),
        (("old:1",), 70, None),
        (("_/dead",), 0, None),
        ((), 0, "not supported by docker"),
    ]
    assert not [call for call in store.calls if call.startswith(("POST", "DELETE"))]
    assert store.deleted == []


async def test_default_steps_name_the_settings_that_release_more(store: ImageEngine) -> None:
    docker = DockerRuntime(Engine(store.address), reclaims=ReclaimOptions(build_cache_seconds=60))
    store.image("old", size=70)
    store.container("1", "web", store.image("web"))
    steps = [await run_step(docker, step) for step in ("danglingImages", "buildCache")]
    assert [(kept.listed_bytes, kept.setting) for step in steps for kept in step.kept] == [
        (70, "reclaim.unusedImages.enabled"),
        (9, "reclaim.buildCache.unusedFor"),
    ]
    assert store.deleted == []
    await docker.close()


@pytest.mark.parametrize("has_legacy_usage", [True, False])
async def test_build_cache_age_is_configurable(store: ImageEngine, has_legacy_usage: bool) -> None:
    store.has_legacy_usage = has_legacy_usage
    docker = DockerRuntime(Engine(store.address), reclaims=ReclaimOptions(build_cache_seconds=0))
    outcome = await docker.preview_reclaim("buildCache", stopped=())
    assert (outcome.taken, outcome.kept) == (("old", "never", "fresh"), ())
    await docker.close()


@pytest.mark.parametrize(
    ("unused_seconds", "listing", "ages", "listings"),
    [
        (0, "works", [604_800, 0], 2),
        (7_200, "works", [604_800], 3),
        (7_200, "is refused", [604_800, 86_400, 7_200], 3),
        (0, "is slow", [604_800, 86_400, 3_600, 600, 60, 0], 1),
    ],
)
async def test_build_cache_is_pruned_oldest_first_at_the_ages_that_may_have_records(
    store: ImageEngine, unused_seconds: int, listing: str, ages: list[int], listings: int
) -> None:
    store.refused = {"GET system/df"} if listing == "is refused" else set()
    store.hanging = {"system/df"} if listing == "is slow" else set()
    options = ReclaimOptions(build_cache_seconds=unused_seconds)
    docker = DockerRuntime(Engine(store.address), reclaims=options)
    for _ in range(2):
        await run_step(docker, "buildCache")
    await docker.close()
    calls = unquote(" ".join(store.calls))
    assert [int(age) for age in re.findall(r'prune\?all=1\S+ \["(\d+)s"', calls)] == ages * 2
    assert calls.count("system/df") == listings


async def test_disabled_step_is_unsupported(store: ImageEngine) -> None:
    docker = DockerRuntime(Engine(store.address))
    store.image("old")
    assert docker.reclaim_steps == {"danglingImages", "buildCache"}
    assert (await run_step(docker, "unusedImages")).error == "not supported by docker"
    assert store.deleted == []
    await docker.close()


def test_engine_timestamps_are_parsed() -> None:
    assert parse_timestamp(LONG_AGO) == datetime(2020, 1, 1, microsecond=123456, tzinfo=UTC)
    assert parse_timestamp("2020-01-01T01:00:00+01:00") == datetime(2020, 1, 1, tzinfo=UTC)
    assert parse_timestamp("2020-01-01T00:00:00") == datetime(2020, 1, 1, tzinfo=UTC)
    for text in ("0001-01-01T00:00:00Z", "", "yesterday"):
        assert parse_timestamp(text) is None
