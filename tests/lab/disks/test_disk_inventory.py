"""The disk inventory of real engines, compared with `du` and with the engine's own figures."""

import json
import os
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.lab.podman.service import podman_service
from tests.lab.single_container import run_single_container

from lab.compose_stack import FULL, WITH_PROXY, ComposeStack, build_stack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine
from lab.node import Node

pytestmark = pytest.mark.timeout(600, func_only=True)

MIB = 1 << 20
STORES = {"overlay2": {}, "containerd": {"ENGINE_CONTAINERD_STORE": "1"}}
UNITS = {"GB": 1e9, "MB": 1e6, "kB": 1e3, "B": 1}
EXPECTED_MIB = {
    ("Volume", "data", "Running"): 40,
    ("Volume", "forgotten", "Unused"): 30,
    ("Layer", "_/db", "Running"): 10,
    ("Layer", "_/job", "Exited"): 20,
}
Items = list[dict[str, Any]]


def write(path: str, mebibytes: int) -> str:
    return f"head -c {mebibytes}M /dev/urandom >{path}"


def start(engine: Any, name: str, script: str, *options: str) -> None:
    arguments = ("--detach", "--network=none", f"--name={name}", *options, engine.image)
    engine.docker("run", *arguments, "sh", "-c", f"{script}; touch /ready; exec sleep 900")
    engine.docker("exec", name, "sh", "-c", "until [ -e /ready ]; do sleep 0.1; done")


def populate(engine: Any) -> None:
    """Create `EXPECTED_MIB`, and a log. Two containers share the volume `data`."""
    log = "head -c 6M /dev/urandom | base64 -w 4000"
    start(engine, "db", f"{write('/data/x', 40)}; {write('/x', 10)}; {log}", "-v", "data:/data")
    start(engine, "backup", "true", "-v", "data:/data")
    start(engine, "job", write("/x", 20))
    engine.docker("stop", "--time=0", "job")
    start(engine, "removed", write("/old/x", 30), "-v", "forgotten:/old")
    engine.docker("rm", "--force", "removed")


def build_releases(engine: Any, directory: Path) -> None:
    """Build two images, and remove the first, whose layers then remain only as build cache."""
    directory.mkdir()
    (directory / "Dockerfile").write_text(f"FROM {engine.image}\nCOPY release /\n")
    for tag in ("app:1", "app:2"):
        (directory / "release").write_bytes(os.urandom(20 * MIB))
        command = ("docker", "build", f"--tag={tag}", str(directory))
        engine.run(*command, variables={"DOCKER_BUILDKIT": "1"}, seconds=PREPARATION_SECONDS)
    engine.docker("rmi", "app:1")


@pytest.fixture(scope="module")
def built(request: pytest.FixtureRequest, tmp_path_factory: Any) -> Iterator[ComposeStack]:
    """Run a populated engine, whose data root is a file system of its own."""
    with make_engine(ENGINE_DATA_MIB="4096", **STORES[request.param]) as engine:
        engine.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        stack = build_stack(engine)
        populate(engine)
        build_releases(engine, tmp_path_factory.mktemp("build") / "app")
        yield stack


def add_up(items: Items, *kinds: str) -> int:
    return sum(item["usedBytes"] for item in items if item["kind"] in kinds)


def summarize(items: Items) -> dict[tuple[str, ...], int]:
    return {
        (item["kind"], item.get("name", ""), item.get("state", "")): round(item["usedBytes"] / MIB)
        for item in items
    }


def is_measured(items: Items, *kinds: str) -> bool:
    return summarize(items).items() >= EXPECTED_MIB.items() and all(
        add_up(items, kind) for kind in kinds
    )


def wait_for_items(stack: ComposeStack, read: Callable[[], str], *kinds: str) -> Items:
    """Return the items on the engine's disk, once they include `kinds` and `EXPECTED_MIB`."""
    items: Items = []

    def is_complete() -> bool:
        items[:] = (item for item in json.loads(read()) if item["fileSystem"] == "imagefs")
        return is_measured(items, *kinds)

    try:
        stack.until("the inventory is complete", is_complete, 150)
    except AssertionError as failure:
        failure.add_note(str(summarize(items)))
        raise
    return items


def run_du(engine: Any, pattern: str, unit: str = "-B1") -> int:
    script = f"cd {engine.socket.parent}/small && du -xsc {unit} {pattern}"
    return int(engine.run(str(ENGINE_SCRIPT), "beside", "sh", "-c", script).split()[-2])


def run_df(engine: Any) -> dict[str, float]:
    """Return the sizes of `docker system df`. For build cache, that is the part not in images."""
    sizes = {}
    for row in map(json.loads, engine.docker("system", "df", "--format={{json .}}").splitlines()):
        text = row["Reclaimable" if row["Type"] == "Build Cache" else "Size"].split()[0]
        unit = text.lstrip("0123456789.")
        sizes[row["Type"]] = float(text.removesuffix(unit)) * UNITS[unit]
    return sizes


@pytest.mark.parametrize("built", STORES, indirect=True)
def test_list_agrees_with_du_and_the_engine(built: ComposeStack, tmp_path: Path) -> None:
    engine = built.engine
    with run_single_container(built, tmp_path, {}) as project:
        items = wait_for_items(
            project, lambda: project.evictd("get", "disk", "-o", "json"), "BuildCache", "Logs"
        )
        df, is_containerd = (
            run_df(engine),
            "containerd" in engine.docker("info", "-f={{.DriverStatus}}"),
        )
        store = "containerd" if is_containerd else "overlay2"
        layers = add_up(items, "Images", "BuildCache", "Layer")
        if is_containerd:  # The engine's total has all snapshots and the compressed content.
            images = layers
        else:  # It adds up file lengths, whereas the list and the disk count whole blocks.
            rounding = run_du(engine, store) - run_du(engine, store, "--bytes")
            images = add_up(items, "Images") - rounding
        print(f"{store}: images are {add_up(items, 'Images')} bytes")  # noqa: T201
        pairs = {
            "du of the data root": (sum(item["usedBytes"] for item in items), run_du(engine, ".")),
            "du of the layers": (layers, run_du(engine, store)),
            "du of the volumes": (add_up(items, "Volume"), run_du(engine, "volumes")),
            "du of the logs": (add_up(items, "Logs"), run_du(engine, "containers/*/*.log")),
            "inodes of the layers": (
                sum(item.get("inodesUsed", 0) for item in items if item["kind"] == "Images"),
                run_du(engine, store, "--inodes"),
            ),
            "df of the containers": (add_up(items, "Layer"), df["Containers"]),
            "df of the volumes": (add_up(items, "Volume"), df["Local Volumes"]),
            "df of the build cache": (add_up(items, "BuildCache"), df["Build Cache"]),
            "df of the images": (images, df["Images"]),
        }
    for name, (listed, reference) in pairs.items():
        print(f"{store}, {name}: {listed / reference - 1:+.1%} ({listed}, {reference})")  # noqa: T201
    assert {name: listed for name, (listed, _) in pairs.items()} == pytest.approx(
        {name: reference for name, (_, reference) in pairs.items()}, rel=0.05
    )
    (shared,) = (item for item in items if item.get("name") == "data")
    assert shared["workloads"] == ["_/backup", "_/db"]


@pytest.mark.parametrize("built", STORES, indirect=True)
def test_deleted_files_belong_to_their_container(built: ComposeStack, tmp_path: Path) -> None:
    """The file from the image frees nothing, and `/dev/shm` is no disk."""
    script = (
        "exec 3>/a 4>/spool/b 5</usr/bin/perl 6>/dev/shm/c; "
        "rm /a /spool/b /usr/bin/perl /dev/shm/c; "
        f"{write('&3', 8)}; {write('&4', 16)}; {write('&6', 4)}"
    )
    start(built.engine, "holder", script, "--user=0:1000", "-v", "/spool")
    try:
        with run_single_container(built, tmp_path, {}) as project:
            items = wait_for_items(
                project, lambda: project.evictd("get", "disk", "-o", "json"), "DeletedFiles"
            )
            (held,) = (item for item in items if item["kind"] == "DeletedFiles")
            assert (held["name"], held["usedBytes"], held["inodesUsed"]) == (
                "_/holder",
                24 * MIB,
                2,
            )
            assert held["command"] == "docker restart holder"
            project.until(
                "the observation has them",
                lambda: (
                    "deleted files 24Mi" in project.evictd("get", "pod", "holder", "-o", "wide")
                ),
            )
            with project.edit_service() as service:
                service["cap_add"].remove("SYS_PTRACE")
            command = ("docker", "exec", "evictd", "evictd", "get", "disk")
            project.until(
                "the list says what is missing",
                lambda: "CAP_SYS_PTRACE" in project.attempt(*command).stderr,
            )
            wait_for_items(project, lambda: project.evictd("get", "disk", "-o", "json"), "Images")
            assert "ProtectionDegraded" not in project.read_log()
    finally:
        built.engine.docker("rm", "--force", "--volumes", "holder")


@pytest.mark.parametrize("built", ["overlay2"], indirect=True)
@pytest.mark.parametrize("files", [FULL, WITH_PROXY], ids=["socket", "proxy"])
def test_separate_workers_publish_the_list(built: ComposeStack, files: tuple[str, ...]) -> None:
    with replace(built, files=files).up() as stack:
        command = ("run", "--rm", "-T", "cli", "get", "disk")
        items = wait_for_items(
            stack, lambda: stack.compose(*command, "-o", "json"), "Images", "BuildCache"
        )
        notes = stack.attempt(*stack.command, *command).stderr
    assert bool(add_up(items, "Logs")) == (files == FULL)
    assert ("cannot be read (check sources.rootPath): the logs of" in notes) == (files != FULL)


def test_podman_is_listed(tmp_path: Path) -> None:
    with podman_service("root") as podman:
        populate(podman)
        sources = {
            "fileSystems": {"nodefs": str(podman.socket.parent)},
            "runtimes": {"docker": {"socket": str(podman.socket)}},
        }
        with Node(directory=tmp_path, settings={"sources": sources}).run_single_process() as node:

            def read_items() -> Items:
                inventory = node.subscriber.newest("disk") or {"fileSystems": []}
                return [item for system in inventory["fileSystems"] for item in system["items"]]

            node.until("the inventory is complete", lambda: is_measured(read_items(), "Images"))
            items = read_items()
        size = int(podman.docker("image", "inspect", "--format={{.Size}}", podman.image))
    assert add_up(items, "Images") == pytest.approx(size, rel=0.15), "blocks, not file lengths"
    assert {item["command"].split()[0] for item in items if "command" in item} == {"podman", "sudo"}
