"""Run the containers of all cases side by side, and one evictd with the file that `init` writes.

They start before evictd, so that no case has to wait for a usage history or a restore's back-off.
"""

import json
import shlex
import subprocess
from collections.abc import Iterator, Mapping, Set
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from tests.lab.projects import act_mode_settings
from tests.lab.servers.cases import BROKER, BYSTANDER, IMAGE, POSTGRES_IMAGE, REDIS_IMAGE, Case

from evictd.interfaces.doctor.checks.process_coverage import Coverage
from evictd.interfaces.doctor.probes.config import probe_config, resolve_config
from lab.cgroups import IS_CGROUP_V1, MEMORY_CGROUPS
from lab.docker_engine import (
    ENGINE_SCRIPT,
    PREPARATION_SECONDS,
    DockerEngine,
    make_engine,
    run_builder,
)
from lab.node import Node
from lab.paths import PROGRAMS
from lab.servers import build_servers
from lab.worker_processes import until

HERE = Path(__file__).parent
STARTUP_CAP_MIB = 4096
THRESHOLD_MIB = 300
HEADROOM_MIB = 100
"""A fault reaches the threshold within 2 s, and the kernel would kill it 5 s later."""
SCRIPT_SECONDS = 10
RECOVERY_SECONDS = 45


@dataclass(frozen=True)
class Server:
    """The container of one case."""

    engine: DockerEngine
    name: str
    case: Case

    def start(self) -> None:
        case = self.case
        self.engine.docker(
            *("run", "--detach", "--network=none", f"--name={self.name}", f"--user={case.user}"),
            *(f"--restart={case.restart_policy}", "--workdir=/tmp", "--env=PYTHONPATH=/programs"),
            *(f"--volume={HERE}/programs:/programs:ro", f"--volume={PROGRAMS}:/benchmark:ro"),
            *["--stop-signal=INT"] * (case.image == POSTGRES_IMAGE),  # as in the official image
            *("--volume=broker:/broker", case.image, *shlex.split(case.command)),
        )
        self.wait_for(case.probe)
        if case.prepare:
            self.start_script(case.prepare)

    def start_script(self, script: str) -> None:
        self.engine.docker("exec", "--detach", self.name, "sh", "-ec", script)

    def wait_for(self, script: str) -> None:
        """Repeat a script in the container until it succeeds."""
        command = ("exec", self.name, "timeout", str(SCRIPT_SECONDS), "sh", "-ec", script)
        until(
            f"{script!r} succeeds in {self.name}",
            lambda: self._attempt(*command).returncode == 0,
            RECOVERY_SECONDS,
            poll_seconds=0.3,
        )

    def read_log(self) -> str:
        return self._attempt("logs", self.name).stdout

    def _attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["docker", *arguments],
            env=self.engine.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=RECOVERY_SECONDS,
            check=False,
        )


@dataclass(frozen=True)
class ServerHost:
    engine: DockerEngine
    node: Node
    servers: Mapping[str, Server]
    coverage: Mapping[str, Coverage]
    """What `doctor` found in each container before the first incident."""

    def read_available(self) -> int:
        """Return the bytes that evictd compares with its threshold, which include all cache."""
        return int(self._read_memory()["views"]["mem_available"])

    def _read_memory(self) -> Any:
        return self.node.subscriber.newest("observation")["signals"]["memory.available"]

    def leave_headroom(self) -> None:
        """Set the host's memory limit so that `HEADROOM_MIB` are left above the threshold."""
        used = self._read_memory()["capacity"] - self.read_available()
        limit = used + ((THRESHOLD_MIB + HEADROOM_MIB) << 20)
        file = "memory.limit_in_bytes" if IS_CGROUP_V1 else "memory.max"
        (MEMORY_CGROUPS / self.engine.cgroup / file).write_text(str(int(limit)))
        self.node.wait_for_observations(1)

    def list_events(self) -> list[dict[str, Any]]:
        """Return the data of evictd's events, oldest first, without those that were repeated."""
        events = (message.content for message in self.node.subscriber.all("events/"))
        return list({event["id"]: event["data"] for event in events}.values())

    def restart_responder(self, *prefix: str) -> None:
        """Start the responder again, through the command `prefix`."""
        node = self.node

        def is_ready() -> bool:
            return (node.subscriber.newest("workers/responder") or {}).get("status") == "ready"

        node.kill("responder")
        node.until("the responder is gone", lambda: not is_ready())
        node.beside = prefix
        node.start("responder")
        node.until("the responder is ready", is_ready)


@contextmanager
def run_servers(cases: Mapping[str, Case], directory: Path) -> Iterator[ServerHost]:
    cases = {"bystander": BYSTANDER, **cases}
    with make_engine(ENGINE_CAP_MIB=str(STARTUP_CAP_MIB)) as engine:
        _install_image(engine)
        Server(engine, "broker", BROKER).start()
        servers = {name: Server(engine, name, case) for name, case in cases.items()}
        with ThreadPoolExecutor(3) as threads:
            list(threads.map(Server.start, servers.values()))
        node = Node(directory=directory, settings=act_mode_settings(engine, THRESHOLD_MIB))
        (directory / "evictd.yaml").write_text(json.dumps(node.settings))
        node.settings = yaml.safe_load(node.call("init", "-").stdout) | node.settings
        node.settings["workloads"] |= {f"_/{n}": c.entry for n, c in cases.items() if c.entry}
        with node.run_separate_workers():
            node.until("all are observed", lambda: all(map(node.pod, cases)))
            node.wait_for_observations()
            yield ServerHost(engine, node, servers, _probe_coverage(node, cases.keys()))


def _probe_coverage(node: Node, names: Set[str]) -> dict[str, Coverage]:
    """Repeat `doctor`'s probe, which omits the containers that a busy engine lists too late."""
    resolved = resolve_config(node.directory / "evictd.yaml", None)
    coverage: dict[str, Coverage] = {}

    def is_complete() -> bool:
        found = probe_config(resolved, node.node).process_coverage
        coverage.update({item.workload.removeprefix("_/"): item for item in found})
        return names <= coverage.keys()

    node.until("all are examined", is_complete)
    return coverage


def _install_image(engine: DockerEngine) -> None:
    with run_builder() as builder:
        builder.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        build_servers(builder)
        builder.docker(
            "build", "--network=host", "-t", IMAGE, str(HERE), seconds=PREPARATION_SECONDS
        )
        identify = ("images", "--quiet", IMAGE)
        if engine.docker(*identify) != builder.docker(*identify):
            copy = f"docker save {IMAGE} | docker --host {shlex.quote(engine.host)} load"
            builder.run("sh", "-c", copy, seconds=PREPARATION_SECONDS)
    for name in (POSTGRES_IMAGE, REDIS_IMAGE):
        engine.docker("tag", IMAGE, name)
