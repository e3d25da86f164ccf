"""Eviction and restore order in a Compose project, and eviction while the engine hangs."""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from tests.lab.hung_engine import engine_process, suspended
from tests.lab.projects import (
    Compose,
    act_mode_settings,
    compose_project,
    main_process,
    service,
    wait_for_allocation,
)

from lab.node import Node

pytestmark = pytest.mark.timeout(240, func_only=True)

PROJECT = "home"
THRESHOLD_MIB = 400
CAP_MIB = 1536
ENGINE_SECONDS = 5
"""The delay that a sample would incur if it waited for the hung engine."""
STEADY_SECONDS = 4
"""Shows that nothing more is evicted."""
GROW = """
import signal, sys
steps = [int(word) for word in sys.argv[1:]]
signals = {signal.SIGUSR1, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
held = [bytearray(steps.pop(0) << 20)]
while signal.sigwait(signals) != signal.SIGTERM:
    held.append(bytearray(steps.pop(0) << 20))
"""
"""Allocates argv[1] MiB. Each SIGUSR1 adds the next amount."""


@dataclass(frozen=True, kw_only=True)
class Project:
    """A Compose project whose services allocate memory when signalled."""

    engine: Any
    compose: Compose

    def process(self, service: str) -> int:
        """Return the service's host PID, which can be signalled while the engine hangs."""
        return main_process(self.engine, self.container(service))

    def container(self, service: str) -> str:
        """Return the name of the service's container."""
        return f"{PROJECT}-{service}-1"

    def states(self) -> dict[str, str]:
        """Map each service to its container state."""
        lines = self.compose("ps", "--all", "--format={{.Service}} {{.State}}").split("\n")
        return dict(line.split() for line in lines if line)


@contextmanager
def project(engine: Any, directory: Path, services: dict[str, dict[str, Any]]) -> Iterator[Project]:
    """Define a project. `takes` lists a service's allocations in MiB; other keys go to Compose."""

    def build_service(takes: tuple[int, ...], **extra: Any) -> dict[str, Any]:
        return service(engine, *takes, program=GROW, **extra)

    definitions = {name: build_service(**settings) for name, settings in services.items()}
    with compose_project(engine, PROJECT, directory, definitions) as compose:
        yield Project(engine=engine, compose=compose)


def build_node(engine: Any, directory: Path) -> Node:
    settings = act_mode_settings(engine, THRESHOLD_MIB, evictionPressureTransitionPeriod="2s")
    return Node(directory=directory, settings=settings)


def set_capacity(engine: Any, mib: int) -> None:
    """Change the memory limit of the cgroup that stands for the host."""
    v1 = Path("/sys/fs/cgroup/memory", engine.cgroup, "memory.limit_in_bytes")
    limit = v1 if v1.exists() else Path("/sys/fs/cgroup", engine.cgroup, "memory.max")
    limit.write_text(str(mib << 20))


def labels(**values: str) -> dict[str, str]:
    """Prefix each key with `evictd.`."""
    return {f"evictd.{name}": value for name, value in values.items()}


SERVICES: dict[str, dict[str, Any]] = {
    "db": {"takes": (150,), "labels": labels(protect="true")},
    "web": {"takes": (80,), "labels": labels(priority="high"), "depends_on": ["queue"]},
    "queue": {"takes": (110,), "labels": labels(priority="normal")},
    "api": {"takes": (100,), "labels": labels(priority="0") | {"evictd.depends-on": "queue"}},
    "batch": {"takes": (150,), "labels": labels(priority="low", restore="never")},
    "cache": {
        "takes": (100,),
        "mem_reservation": "256m",
        "labels": labels(priority="low", restore="never"),
    },
    "report": {"takes": (100,), "labels": labels(priority="-2000", restore="never")},
    "metrics": {"takes": (60,)},
}
"""About 930 MiB initially. The host then shrinks, so it is full without any workload's growth."""
ORDER = ("report", "batch", "cache", "api", "queue")
"""Expected order: lowest priority first, then usage above the reservation. Dependents precede their
dependencies regardless of usage, but Compose's `depends_on` does not stop `web`.
"""
STEPS = ((256, ("report",)), (128, ("batch",)), (160, ("cache",)), (200, ("api", "queue")))
"""The MiB that the host loses in each step, and the services that are then evicted."""
NEVER_RESTORED = {"report", "batch", "cache"}


def test_services_are_evicted_by_priority_and_restored_in_dependency_order(
    docker_engine: Any, tmp_path: Path
) -> None:
    node = build_node(docker_engine, tmp_path)
    with project(docker_engine, tmp_path, SERVICES) as home, ExitStack() as cleanup:
        # A service that is slow to allocate would otherwise count as the cause of the pressure.
        home.compose("up", "--detach")
        for name, settings in SERVICES.items():
            wait_for_allocation(docker_engine, home.container(name), settings["takes"][0])
        cleanup.enter_context(node.run_single_process())
        cleanup.callback(set_capacity, docker_engine, CAP_MIB)
        node.until("all are observed", lambda: all(node.pod(name) for name in SERVICES))
        gone: list[str] = []
        capacity_mib = CAP_MIB
        for lost_mib, step in STEPS:
            time.sleep(STEADY_SECONDS)
            node.wait_for_observations()
            assert subjects(node, "Evicted") == gone
            capacity_mib -= lost_mib
            set_capacity(docker_engine, capacity_mib)
            gone += step
            node.until(f"{step} evicted", partial(has_evicted, node, len(gone)), 20)
            node.until("memory recovers", lambda: node.available() >= THRESHOLD_MIB << 20)
        assert subjects(node, "Evicted") == list(ORDER)
        node.until("the stops are recorded", lambda: set(stopped_services(node)) == set(ORDER))
        # A direct stop ends before the engine notices.
        docker_engine.docker("wait", *map(home.container, ORDER))
        states = home.states()
        assert {name for name, state in states.items() if state == "exited"} == set(ORDER)
        assert {name for name, state in states.items() if state == "running"} == set(
            SERVICES
        ) - set(ORDER)

        set_capacity(docker_engine, CAP_MIB)
        node.until("both are restored", lambda: len(subjects(node, "Restored")) == 2, 75)
        assert subjects(node, "Restored") == ["queue", "api"]
        node.until(
            "their Stopped records are cleared",
            lambda: set(stopped_services(node)) == NEVER_RESTORED,
        )
        node.wait_for_observations()
        states = home.states()
        assert {name for name, state in states.items() if state == "exited"} == NEVER_RESTORED
        assert len(subjects(node, "Evicted")) == len(ORDER)
        assert not node.subscriber.oom_victims()


def test_hung_engine_does_not_hold_up_a_hard_eviction(docker_engine: Any, tmp_path: Path) -> None:
    services: dict[str, dict[str, Any]] = {
        "db": {"takes": (400, 300), "labels": labels(protect="true")},
        "batch": {"takes": (500,), "labels": labels(priority="low")},
    }
    node = build_node(docker_engine, tmp_path)
    with project(docker_engine, tmp_path, services) as home, node.run_single_process():
        home.compose("up", "--detach")
        node.until("both are observed", lambda: node.pod("db") and node.pod("batch"))
        node.until("their memory is allocated", lambda: node.available() < (CAP_MIB - 880) << 20)
        database, engine = home.process("db"), engine_process(docker_engine)
        with suspended(engine):
            node.wait_for_observations()
            grown_seconds = time.clock_gettime(time.CLOCK_BOOTTIME)
            os.kill(database, signal.SIGUSR1)
            request = "evictionrequests/evictd.io/node-pressure/"
            node.until("the eviction is requested", lambda: node.subscriber.all(request))
            asked = node.subscriber.all(request)[0]
            assert asked.boot_seconds - grown_seconds < ENGINE_SECONDS
            assert asked.content["spec"]["target"]["pod"]["name"] == "batch"
            node.until(
                "the slow engine is reported", lambda: "docker" in worker_status_message(node), 15
            )
            node.until("the workload is evicted", lambda: node.subscriber.events("Evicted"), 30)
        assert subjects(node, "Evicted") == ["batch"]
        node.until(
            "the engine notices", lambda: home.states() == {"db": "running", "batch": "exited"}
        )
        node.until("the worker status clears", lambda: not worker_status_message(node), 15)


def subjects(node: Node, reason: str) -> list[str]:
    """Return the services named by events with this reason, oldest first."""
    return [
        event["subject"].removeprefix(f"{PROJECT}/") for event in node.subscriber.events(reason)
    ]


def has_evicted(node: Node, count: int) -> bool:
    return len(node.subscriber.events("Evicted")) >= count


def stopped_services(node: Node) -> list[str]:
    """Return the services that currently have a Stopped record."""
    newest = {
        message.topic: message.content for message in node.subscriber.all(f"stopped/{PROJECT}/")
    }
    return [topic.rpartition("/")[2] for topic, content in newest.items() if content is not None]


def worker_status_message(node: Node) -> str:
    return str(node.subscriber.newest("workers/all").get("message", ""))
