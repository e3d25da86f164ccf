"""Podman Quadlet containers, which must be stopped and started through their systemd units."""

import shutil
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import anyio
import pytest
from tests.guest.bare_image import MOUNT
from tests.guest.podman import (
    ADDRESS,
    EXITS_ON_SIGTERM,
    IGNORES_SIGTERM,
    IMAGE,
    SOCKET,
    podman,
    podman_service,
)
from tests.guest.units import off_loop, systemctl, unit_property
from tests.lab.projects import HOLD
from tests.unit.runtimes.runtime_contract import listed
from tests.unit.runtimes.systemd.systemd_double import select_units

from evictd.core.effects import StartResult, StopResult
from evictd.runtimes import Workload
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.systemd import Manager, SystemdRuntime
from evictd.workers.collector.sources.workloads import read_memory_statistics
from lab.node import Node

QUADLETS = Path("/etc/containers/systemd")
SLICE = Path("/run/systemd/system/quadlets.slice")
MACHINE_MIB = 300
THRESHOLD_MIB = 100
HELD_MIB = {"batch": 120, "keeper": 80}
"""Breaches the threshold but stays above half of it, where grace periods would be cut. `batch` fits
again only after `keeper` stops.
"""
PROGRAMS = Path("/run/quadlets")
SCRIPTS = {"graceful": EXITS_ON_SIGTERM, "deaf": IGNORES_SIGTERM, "hold": HOLD}
COMMANDS = {
    "graceful": f"sh {PROGRAMS}/graceful",
    "deaf": f"sh {PROGRAMS}/deaf",
    "batch": f"python3 {PROGRAMS}/hold {HELD_MIB['batch']}",
    "keeper": f"python3 {PROGRAMS}/hold {HELD_MIB['keeper']}",
}
LABELS = {"batch": "evictd.priority=low", "keeper": "evictd.protect=true"}
FILE = f"""\
[Container]
Image={IMAGE}
ContainerName={{name}}
Label={{label}}
Pull=never
Network=none
Volume={MOUNT}
Volume={PROGRAMS}:{PROGRAMS}:ro
Exec={{command}}

[Service]
Restart=always
RestartSec=100ms
Slice={SLICE.name}
"""
"""Template for a Quadlet `.container` file."""
WAIT_SECONDS = 120
POLL_SECONDS = 0.2


pytestmark = pytest.mark.usefixtures("scaled_engine_timeouts")


@pytest.fixture(scope="module", autouse=True)
def files() -> Iterator[None]:
    """Install the Quadlet files and let Podman's generator create their units."""
    for directory in (QUADLETS, PROGRAMS):
        directory.mkdir(parents=True, exist_ok=True)
    for name, text in SCRIPTS.items():
        (PROGRAMS / name).write_text(text)
    for name, command in COMMANDS.items():
        label = LABELS.get(name, "scenario=quadlet")
        text = FILE.format(name=name, label=label, command=command)
        (QUADLETS / f"{name}.container").write_text(text)
    SLICE.write_text(f"[Slice]\nMemoryMax={MACHINE_MIB}M\n")
    systemctl("daemon-reload")
    with podman_service():
        yield
        systemctl("stop", *(f"{name}.service" for name in COMMANDS))
    SLICE.unlink()
    shutil.rmtree(PROGRAMS)
    shutil.rmtree(QUADLETS)
    systemctl("daemon-reload")


@pytest.fixture
async def runtime() -> AsyncIterator[DockerRuntime]:
    runtime = DockerRuntime(Engine(ADDRESS), systemd=Manager())
    yield runtime
    await runtime.close()


async def get_running(runtime: DockerRuntime, name: str) -> Workload:
    workload = await listed(runtime, name)
    assert workload is not None
    return workload


@pytest.fixture
async def graceful() -> str:
    """Ensure that the Quadlet that exits on SIGTERM is running, and return its unit name."""
    await off_loop(systemctl, "start", "graceful.service")
    return "graceful.service"


async def test_quadlet_is_listed_by_podman_and_skipped_by_systemd_runtime(
    runtime: DockerRuntime, graceful: str
) -> None:
    listing = await runtime.list()
    assert listing.complete, listing.problems
    (workload,) = listing.workloads
    pod = workload.pod
    assert (pod.namespace, pod.name, pod.runtime) == ("_", "graceful", "podman")
    assert (pod.managed_by, pod.protected) == (f"systemd unit {graceful}", False)
    assert pod.runtime_id == graceful
    group = await off_loop(unit_property, graceful, "ControlGroup")
    assert str(workload.paths.memory_cgroup).startswith(f"/sys/fs/cgroup{group}/libpod-payload-")
    memory = await off_loop(read_memory_statistics, workload.paths, Path("/proc"))
    assert memory is not None
    assert memory.working_set_bytes
    assert not memory.estimated
    units = SystemdRuntime(select_units(("graceful*", "libpod*")), engine_listed=True)
    unit_listing = await units.list()
    await units.close()
    assert unit_listing.workloads == ()
    assert unit_listing.problems == (
        f"{graceful} is watched as a container of podman, not as a systemd unit",
    )


async def test_quadlet_is_protected_without_systemd_access(
    runtime: DockerRuntime, graceful: str
) -> None:
    """systemd would restart a container that was stopped through the engine."""
    first = await get_running(runtime, "graceful")
    engine_only = DockerRuntime(Engine(ADDRESS))
    protected = await get_running(engine_only, "graceful")
    refused = await engine_only.stop(protected.reference, 5)
    await engine_only.close()
    assert protected.pod.protected
    why = f"the container is managed by systemd unit {graceful}"
    assert (refused.result, refused.why) == (StopResult.REFUSED, why)
    await off_loop(podman, "stop", "graceful")
    again = await _wait_for_new_instance(runtime, first)
    assert again.pod.runtime_id == first.pod.runtime_id
    assert int(await off_loop(unit_property, graceful, "NRestarts")) >= 1


async def test_quadlet_is_stopped_and_started_through_its_unit(
    runtime: DockerRuntime, graceful: str
) -> None:
    """`Restart=always` does not undo `systemctl stop`.

    The new container keeps the workload name.
    """
    workload = await get_running(runtime, "graceful")
    first = workload.pod
    outcome = await runtime.stop(workload.reference, 20)
    assert outcome.result is StopResult.GONE, outcome
    assert await listed(runtime, "graceful") is None
    assert await off_loop(unit_property, graceful) in ("inactive", "failed")
    assert await off_loop(unit_property, graceful, "Job") == ""
    assert await runtime.exists("_", "graceful", first.runtime_id) is True
    started = await runtime.start("_", "graceful", first.runtime_id)
    assert started.result is StartResult.STARTED, started
    again = (await get_running(runtime, "graceful")).pod
    assert (again.name, again.runtime_id) == (first.name, first.runtime_id)
    assert again.uid != first.uid
    assert await off_loop(unit_property, graceful, "NRestarts") == "0"
    await off_loop(systemctl, "stop", graceful)


async def test_quadlet_ignoring_sigterm_is_killed_after_the_requested_grace_period(
    runtime: DockerRuntime,
) -> None:
    await off_loop(systemctl, "start", "deaf.service")
    workload = await get_running(runtime, "deaf")
    assert workload.pod.termination_grace_period_seconds == 10
    began_seconds = anyio.current_time()
    outcome = await runtime.stop(workload.reference, 1)
    assert outcome.result is StopResult.GONE, outcome
    assert anyio.current_time() - began_seconds >= 1
    assert await listed(runtime, "deaf") is None
    assert await off_loop(unit_property, "deaf.service") in ("inactive", "failed")


async def _wait_for_new_instance(runtime: DockerRuntime, first: Workload) -> Workload:
    with anyio.fail_after(WAIT_SECONDS):
        while True:
            workload = await listed(runtime, first.pod.name)
            if workload is not None and workload.pod.uid != first.pod.uid:
                return workload
            await anyio.sleep(POLL_SECONDS)


def test_quadlet_is_evicted_and_restored(tmp_path: Path) -> None:
    sources = {
        "memory": {"cgroup": f"/{SLICE.name}"},
        "intervalSeconds": 2,
        "minimumIntervalSeconds": 1,
        "runtimes": {"docker": {"socket": str(SOCKET)}},
    }
    node = Node(
        directory=tmp_path,
        settings={
            "mode": "act",
            "evictionHard": {"memory.available": f"{THRESHOLD_MIB}Mi"},
            "evictionPressureTransitionPeriod": "15s",  # time to stop the keeper first
            "sources": sources,
        },
    )
    stopped_topic = "stopped/_/batch"
    systemctl("start", "keeper.service")
    kept = unit_property("keeper.service", "InvocationID")
    with node.run_single_process():
        systemctl("start", "batch.service")
        node.until(
            "the workload is evicted", lambda: node.subscriber.events("Evicted"), WAIT_SECONDS
        )
        node.until("the stop is recorded", lambda: node.subscriber.newest(stopped_topic))
        record = node.subscriber.newest(stopped_topic)
        (evicted,) = node.subscriber.events("Evicted")
        assert (evicted["subject"], record["runtimeId"]) == ("_/batch", "batch.service")
        assert unit_property("batch.service") in ("inactive", "failed")
        assert unit_property("keeper.service", "InvocationID") == kept
        systemctl("stop", "keeper.service")
        node.until(
            "the workload is restored", lambda: node.subscriber.events("Restored"), WAIT_SECONDS
        )
        node.until("the record is cleared", lambda: not node.subscriber.newest(stopped_topic))
        node.until("the workload is observed", lambda: node.pod("batch"))
        pod = node.pod("batch")
        assert pod is not None
        assert (pod["runtime"], pod["runtimeId"]) == ("podman", "batch.service")
        assert pod["managedBy"] == "systemd unit batch.service"
        assert pod["uid"] != record["uid"]
        assert len(node.subscriber.events("Evicted")) == 1
        assert not node.subscriber.oom_victims()
    assert unit_property("batch.service") == "active"
    assert unit_property("batch.service", "NRestarts") == "0"
