"""`evictd admit` against a running evictd, stale messages and no evictd."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.integration.deployment import TIMEOUT_SECONDS, Deployment, until
from tests.integration.fake_cgroups import FakeCgroups, create_cgroups


@pytest.fixture
def cgroups(tmp_path: Path) -> Iterator[FakeCgroups]:
    with create_cgroups(tmp_path) as tree:
        tree.start("web").set_usage(100)
        yield tree


@pytest.fixture
def deployment(tmp_path: Path, cgroups: FakeCgroups) -> Deployment:
    """Configure a 1Gi node in observe mode, with a hard threshold at 200Mi."""
    settings = {
        "sources": cgroups.sources,
        "evictionHard": {"memory.available": "200Mi"},
        "evictionPressureTransitionPeriod": "1s",
    }
    (tmp_path / "evictd.yaml").write_text(json.dumps(settings))
    return Deployment(directory=tmp_path, settings=settings)


def admit(deployment: Deployment, *options: str) -> tuple[int, str, str]:
    """Return the exit code, the reason and the source."""
    result = deployment.ends("admit", "-o", "json", *options)
    answer = json.loads(result.stdout)
    return result.returncode, answer["reason"], answer["source"]


def await_memory_pressure(deployment: Deployment, status: str) -> None:
    def conditions() -> Any:
        pressure = deployment.subscriber.latest(f"{deployment.root}/pressure") or {}
        return {item["type"]: item["status"] for item in pressure.get("conditions", ())}

    until(f"MemoryPressure is {status}", lambda: conditions().get("MemoryPressure") == status)


def test_job_waits_for_pressure_to_end(deployment: Deployment, cgroups: FakeCgroups) -> None:
    with deployment.running("up"):
        await_memory_pressure(deployment, "False")
        result = deployment.call("admit", "--memory", "700Mi")
        assert (result.stdout, result.stderr) == ("", "")
        assert admit(deployment, "--memory", "710Mi") == (1, "InsufficientMemory", "bus")
        assert admit(deployment, "--memory", "2Gi", "--wait") == (1, "ExceedsCapacity", "bus")
        assert admit(deployment, "--node", "other") == (1, "Unknown", "bus")

        cgroups.workloads["web"].set_usage(900)
        await_memory_pressure(deployment, "True")
        assert admit(deployment, "--wait", "--timeout", "0.1") == (1, "MemoryPressure", "bus")
        command = [sys.executable, "-m", "evictd", "admit", "--wait", "--timeout", "60"]
        with subprocess.Popen(
            command, env=deployment.environment, stderr=subprocess.PIPE, text=True
        ) as waiting:
            assert waiting.stderr is not None
            assert waiting.stderr.readline().startswith("waiting: the node has MemoryPressure")
            cgroups.workloads["web"].set_usage(100)
            assert waiting.wait(TIMEOUT_SECONDS) == 0


def test_stale_state_is_replaced_by_a_sample(deployment: Deployment, cgroups: FakeCgroups) -> None:
    """A second evictd provides a broker that retains old, healthy messages of this node."""
    (directory := deployment.directory / "other").mkdir()
    deployment.directory.chmod(0o711)
    other = Deployment(directory=directory, settings=deployment.settings, node="other")
    with other.running("up"):
        other.publish(
            f"{deployment.root}/observation",
            {
                "node": deployment.node,
                "time": "2020-01-01T00:00:00Z",
                "intervalSeconds": 10,
                "signals": {"memory.available": {"available": 1 << 30, "capacity": 1 << 30}},
            },
            retain=True,
        )
        cgroups.workloads["web"].set_usage(900)
        result = subprocess.run(
            [sys.executable, "-m", "evictd", "admit"],
            env=other.environment | {"EVICTD_NODE": deployment.node},
            capture_output=True,
            text=True,
            check=False,
            timeout=TIMEOUT_SECONDS,
        )
    assert result.returncode == 1
    assert "warning: measuring this host directly: no observation for" in result.stderr
    assert "not admitted: the node has MemoryPressure" in result.stderr


def test_host_is_measured_while_evictd_is_down(
    deployment: Deployment, cgroups: FakeCgroups
) -> None:
    assert "warning: measuring this host directly" in deployment.call("admit").stderr
    assert admit(deployment, "--memory", "710Mi") == (1, "InsufficientMemory", "machine")
    cgroups.workloads["web"].set_usage(900)
    assert admit(deployment) == (1, "MemoryPressure", "machine")
    (cgroups.parent / "memory.stat").unlink()
    assert admit(deployment) == (1, "Unknown", "machine")


def test_request_must_fit_into_the_parent_cgroup(deployment: Deployment) -> None:
    del deployment.settings["sources"]["memory"]
    settings = deployment.settings | {"evictionHard": {"allocatableMemory.available": "200Mi"}}
    (deployment.directory / "evictd.yaml").write_text(json.dumps(settings))
    assert admit(deployment, "--memory", "700Mi") == (0, "", "machine")
    assert admit(deployment, "--memory", "710Mi") == (1, "InsufficientMemory", "machine")


@pytest.mark.parametrize("size", ["512m", "512", "5.12e2", "2GB", "-1Gi", "10%", "", "Mi", "1e99"])
def test_invalid_size_is_a_usage_error(deployment: Deployment, size: str) -> None:
    result = deployment.ends("admit", f"--memory={size}")
    assert result.returncode == 2
    assert "512Mi" in result.stderr
