"""Builds that exhaust memory, with each builder of a real engine."""

import os
import signal
import subprocess
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from tests.lab.podman.service import podman_service
from tests.lab.projects import act_mode_settings, compose_project, service

from lab.cgroups import CGROUPS
from lab.node import Node, request

pytestmark = pytest.mark.timeout(300, func_only=True)

THRESHOLD_MIB = 1000  # of 1536 MiB
STEP = """
import os, signal, time
signal.signal(signal.SIGTERM, lambda number, frame: os._exit(0))
for _ in range(3):
    os.fork()
held = []
for _ in range(80):
    held.append(b"x" * (1 << 20))
    time.sleep(0.1)
time.sleep(120)
"""
"""Grows to 640 MiB in eight processes, and would succeed after SIGTERM."""
ONE_STEP = "FROM {image}\nCOPY step.py /\nRUN python3 /step.py\n"
PARALLEL_STEPS = """
FROM {image} AS older
RUN sleep 601 || true
FROM {image} AS prepared
RUN sleep 602 || true
FROM prepared AS newer
RUN sleep 603
FROM newer
COPY --from=older /etc/passwd /
"""
"""The test ends the first two steps. The third one starts after the second."""


@contextmanager
def run_build(engine, directory, builder, dockerfile=ONE_STEP):
    context = directory / "context"
    context.mkdir()
    (context / "step.py").write_text(STEP)
    (context / "Dockerfile").write_text(dockerfile.format(image=engine.image))
    command = ["docker", "build", "--no-cache", "--force-rm", "--network=none", context]
    environment = {**engine.environment, "DOCKER_BUILDKIT": str(int(builder == "buildkit"))}
    with subprocess.Popen(command, env=environment) as build:
        try:
            yield build
        finally:
            build.terminate()


def check_that_only_the_listed_build_fails(engine, directory, builder):
    workloads = {"build/*": {}, "worker": {"priority": "low"}}
    settings = act_mode_settings(engine, THRESHOLD_MIB, workloads=workloads)
    node = Node(directory=directory, settings=settings)
    with node.run_separate_workers(), run_build(engine, directory, builder) as build:
        node.until("the build ends", lambda: build.poll() is not None, 90)
        assert build.returncode != 0
        node.until("it is reported", lambda: node.subscriber.events("Evicted"))
        node.wait_for_observations(3)
        assert [item["subject"] for item in node.subscriber.events("Evicted")] == [
            f"build/{builder}"
        ]
        assert f"build/{builder} grew from 0 to" in node.call("history", "-o", "wide").stdout
        assert not node.subscriber.all("stopped/")
        assert not node.subscriber.oom_victims()


@pytest.mark.parametrize("builder", ["buildkit", "legacy"])
def test_listed_build_is_failed_instead_of_a_larger_worker(docker_engine, tmp_path, builder):
    services = {"worker": service(docker_engine, 300)}
    with compose_project(docker_engine, "shop", tmp_path, services) as compose:
        compose("up", "--detach")
        check_that_only_the_listed_build_fails(docker_engine, tmp_path, builder)
        assert compose("ps", "--quiet", "--status=running")


def find_sleep(engine, seconds):
    """Return the PID of the engine's `sleep` process with this argument, or None."""
    root = CGROUPS / "memory" if (CGROUPS / "memory").is_dir() else CGROUPS
    with suppress(OSError):  # a step has just ended
        for listing in (root / engine.cgroup).rglob("cgroup.procs"):
            for pid in listing.read_text().split():
                if Path("/proc", pid, "cmdline").read_text() == f"sleep\0{seconds}\0":
                    return int(pid)
    return None


def test_build_is_stopped_by_request_after_its_first_steps_have_ended(docker_engine, tmp_path):
    settings = act_mode_settings(docker_engine, THRESHOLD_MIB, workloads={"build/*": {}})
    node = Node(directory=tmp_path, settings=settings)

    def list_steps():
        build = node.pod("buildkit")
        return set(build["runtimeId"].split(",")) if build else set()

    def end_step(seconds):
        node.until("the step runs", lambda: find_sleep(docker_engine, seconds))
        os.kill(find_sleep(docker_engine, seconds), signal.SIGKILL)

    with (
        node.run_separate_workers(),
        run_build(docker_engine, tmp_path, "buildkit", PARALLEL_STEPS) as build,
    ):
        node.until("two steps are listed", lambda: len(list_steps()) == 2)
        listed, first_steps = node.pod("buildkit"), list_steps()
        end_step(602)
        node.until("the third step is listed", lambda: list_steps() - first_steps)
        end_step(601)
        node.until("only that step is listed", lambda: list_steps().isdisjoint(first_steps))
        assert node.pod("buildkit")["uid"] == listed["uid"]
        node.publish(*request(listed))
        node.until("the build ends", lambda: build.poll() is not None)
        assert build.returncode != 0
        node.until("it is reported", lambda: node.subscriber.events("Evicted"))


def test_listed_podman_build_is_failed(tmp_path):
    with podman_service("root") as podman:
        check_that_only_the_listed_build_fails(podman, tmp_path, "podman")


def test_no_worker_yields_to_an_unlisted_build(docker_engine, tmp_path):
    settings = act_mode_settings(
        docker_engine, THRESHOLD_MIB, workloads={"worker": {"priority": "low"}}
    )
    node = Node(directory=tmp_path, settings=settings)
    services = {"worker": service(docker_engine, 300)}
    with compose_project(docker_engine, "shop", tmp_path, services) as compose:
        compose("up", "--detach")
        with node.run_single_process(), run_build(docker_engine, tmp_path, "buildkit") as build:
            node.until("the build is at its peak", lambda: node.available() < 620 << 20, 90)
            node.wait_for_observations(5)
            (event, *_) = node.subscriber.events("NothingLeftToEvict")
            assert "build/buildkit" in event["data"]["message"]
            assert not node.subscriber.events("EvictionRequested")
            assert build.poll() is None
            tracked = node.subscriber.newest("observation").get("trackedProcesses", [])
            assert not [process for process in tracked if process["name"] == "python3"]
