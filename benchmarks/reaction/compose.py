"""Run a shipped Compose file, unchanged, on the virtual host's engine.

`pid: host` then means the virtual host's PID namespace. That host has no network, so the images are
built beforehand by the lab's engine and handed over in an archive.
"""

import argparse
import atexit
import json
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from benchmarks import comparison
from benchmarks.deployment import NODE
from benchmarks.workloads import Launcher
from lab.compose_stack import (
    FULL,
    IMAGE,
    TOPICS,
    ComposeStack,
    alias_broker_image,
    build_checkout,
    build_image,
)
from lab.docker_engine import ENGINE_CACHE, PREPARATION_SECONDS, DockerEngine, run_builder
from lab.paths import ROOT

MEMORY_MIB = 1536
"""The stack runs on the virtual host too, and takes about the additional 512 MiB."""
IMAGES = ("evictd:local", "eclipse-mosquitto:2.1.4-alpine", DockerEngine.image)
BASELINE_IMAGE = "evictd:baseline"
ARCHIVE_VARIABLE = "BENCHMARK_IMAGES"
SINGLE = "deploy/compose.single.yml"
IN_SINGLE = ("exec", "evictd", "evictd")


@dataclass(frozen=True, kw_only=True)
class ComposeDeployment:
    """How to subscribe to the running stack's messages."""

    subscribe_command: tuple[str, ...]
    environment: dict[str, str]
    stack: ComposeStack
    root: str = f"{TOPICS}/{NODE}"


def parse_options(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Parse the command line with the options that select what runs, and build any images."""
    add = parser.add_argument
    files = (*FULL, SINGLE)
    add("--compose", nargs="?", const=FULL[0], choices=files, help="run a Compose file")
    add("--images", type=Path, metavar="FILE", help="keep the Compose images here for later runs")
    add(
        "--baseline",
        type=comparison.prepare_baseline,
        metavar="COMMIT",
        help="compare with this commit, or with the checkout at this path",
    )
    options = parser.parse_args()
    if options.compose:
        parser.set_defaults(runtime="docker", memory=max(MEMORY_MIB, parser.get_default("memory")))
        options = parser.parse_args()
        if options.runtime != "docker" or options.separate or options.dashboards is not None:
            parser.error("--compose determines the runtime, the processes and the gateway")
        if options.evict_processes:
            parser.error("with --compose, set evictProcesses through --settings")
        build_images(options.images, options.baseline)
    return options


def build_images(archive: Path | None, baseline: Path | None = None) -> None:
    """Save the images to `archive` unless it exists. None stands for a temporary file.

    The image of the `baseline` checkout is included. Call this before entering the sandbox, which
    finds the archive through the environment.
    """
    if ARCHIVE_VARIABLE in os.environ:
        return
    if archive is None:
        archive = Path(tempfile.mkdtemp(), "images.tar")
        atexit.register(shutil.rmtree, archive.parent)
    if not archive.exists():
        with run_builder() as builder:
            build_image(builder)
            images = list(IMAGES)
            if baseline is not None:
                build_checkout(builder, baseline, BASELINE_IMAGE)
                images.append(BASELINE_IMAGE)
            builder.docker("save", f"--output={archive}", *images, seconds=PREPARATION_SECONDS)
    os.environ[ARCHIVE_VARIABLE] = str(archive.resolve())


def load_images(launcher: Launcher) -> DockerEngine:
    """Give the virtual host's engine the images, and return a client for it."""
    socket = launcher.settings["docker"]["socket"]
    client = {
        "DOCKER_HOST": f"unix://{socket}",
        "DOCKER_CONFIG": str(ENGINE_CACHE / "client"),
        "XDG_CONFIG_HOME": tempfile.mkdtemp(),  # for the options of `mosquitto_sub`
    }
    engine = DockerEngine(socket=Path(socket), cgroup="", environment={**os.environ, **client})
    engine.docker("load", f"--input={os.environ[ARCHIVE_VARIABLE]}", seconds=PREPARATION_SECONDS)
    os.sync()  # writing the images back would disturb the first runs
    return engine


@contextmanager
def run_stack(
    engine: DockerEngine,
    options: argparse.Namespace,
    settings: Mapping[str, Any],
    *,
    is_baseline: bool = False,
) -> Iterator[ComposeDeployment]:
    """Start the stack from a copy of the checkout's files, and wait until it protects the host.

    Without `settings`, it has the shipped configuration.
    """
    checkout = Path(tempfile.mkdtemp())
    root = options.baseline if is_baseline else ROOT
    shutil.copytree(root / "deploy", checkout / "deploy")
    file = Path(shutil.copy(root / options.compose, checkout))
    if is_baseline:
        if not engine.docker("images", "--quiet", BASELINE_IMAGE):
            sys.exit(f"{options.images} was saved without --baseline; delete it and run again")
        file.write_text(file.read_text().replace(IMAGE, BASELINE_IMAGE))
        alias_broker_image(engine, root)
    is_single = options.compose == SINGLE
    if settings:
        config = checkout / ("evictd-config" if is_single else "deploy") / "evictd.yaml"
        config.parent.mkdir(exist_ok=True)
        config.write_text(json.dumps({"node": NODE, **settings}))
    data_root = engine.docker("info", "--format={{.DockerRootDir}}").strip()
    paths = {"DOCKER_SOCKET": str(engine.socket), "DOCKER_CONTAINERS": f"{data_root}/containers"}
    stack = ComposeStack(
        engine=engine,
        variables={**paths, "EVICTD_NODE": NODE},
        files=(file.name,),
        checkout=checkout,
    )
    try:
        stack.start()  # This returns once the other stacks are ready.
        if is_single:
            engine.docker(*IN_SINGLE, "wait")
            engine.run("sh", "-c", engine.docker(*IN_SINGLE, "client-config", "-o", "script"))
            subscribe: tuple[str, ...] = (str(ROOT / "sub"),)
        else:
            subscribe = ("docker", "exec", stack.inspect("bus")["Id"], "mosquitto_sub")
        yield ComposeDeployment(
            subscribe_command=subscribe,
            environment=engine.environment,
            stack=stack,
        )
    finally:
        if options.logs:
            print(stack.compose("logs", "--no-color"))
        stack.compose("down", "--volumes")
