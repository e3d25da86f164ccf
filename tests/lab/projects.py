"""Helpers that run Compose projects on a lab engine (Docker or Podman)."""

import json
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab.worker_processes import until

HOLD = """
import signal, sys, threading
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
held = bytearray(int(sys.argv[1]) << 20)
threading.Event().wait()
"""
"""Allocates argv[1] MiB and exits cleanly on SIGTERM."""
WAIT_FOR_RELEASE = """
import os, time
while not os.path.exists("/released"):
    time.sleep(0.05)
"""
"""Delays a program until `release`. A container runs before its engine lists it, and evictd
cannot attribute its growth until then.
"""

Compose = Callable[..., str]
Services = Mapping[str, dict[str, Any]]


def service(engine: Any, *arguments: object, program: str = HOLD, **extra: Any) -> dict[str, Any]:
    """Build a Compose service that runs a Python program. `extra` adds Compose keys."""
    command = ["python3", "-c", program, *map(str, arguments)]
    return {"image": engine.image, "network_mode": "none", "command": command, **extra}


@contextmanager
def compose_project(
    engine: Any, project: str, directory: Path, services: Services
) -> Iterator[Compose]:
    """Write a Compose file and yield a function that runs Compose on it. Runs `down` on exit."""
    file = directory / "compose.yml"
    file.write_text(json.dumps({"services": services}))

    def compose(*arguments: str) -> str:
        command = ("compose", "--project-name", project, "--file", str(file), *arguments)
        return str(engine.docker(*command))

    try:
        yield compose
    finally:
        compose("down", "--timeout", "1")


def main_process(engine: Any, container: str) -> int:
    """Return the host PID of a running container."""
    return int(engine.docker("inspect", "--format={{.State.Pid}}", container))


def release(engine: Any, container: str) -> None:
    """Let a container continue past `WAIT_FOR_RELEASE`, also after a restart."""
    Path(f"/proc/{main_process(engine, container)}/root/released").touch()


def wait_for_allocation(engine: Any, container: str, mib: int) -> None:
    """Wait until a container's main process holds this much anonymous memory."""
    status = Path(f"/proc/{main_process(engine, container)}/status")
    until(
        f"{container} holds {mib} MiB",
        lambda: int(status.read_text().split("RssAnon:")[1].split()[0]) >= mib << 10,
    )


def first_exit_code(engine: Any, container: str) -> int:
    """Return the exit code of a stopped container's first instance.

    After a direct stop, a slow engine may apply the restart policy before evictd's stop reaches
    it. The container's state then has the exit code of that second instance.
    """
    codes = engine.docker(
        *("events", "--since=1", f"--until={time.time():.6f}"),
        *(f"--filter=container={container}", "--filter=event=die"),
        '--format={{index .Actor.Attributes "exitCode"}}',
    )
    return int(codes.split()[0])


def act_mode_settings(engine: Any, threshold_mib: int, **extra: Any) -> dict[str, Any]:
    """Return settings that enforce a hard memory threshold on the engine's cgroup."""
    return {
        "mode": "act",
        "lastResort": "none",
        "evictionHard": {"memory.available": f"{threshold_mib}Mi"},
        "sources": {
            "memory": {"cgroup": f"/{engine.cgroup}"},
            "intervalSeconds": 1,
            "runtimes": {"docker": {"socket": str(engine.socket)}},
        },
        **extra,
    }
