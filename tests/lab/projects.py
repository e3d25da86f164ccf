"""Helpers that run Compose projects on a lab engine (Docker or Podman)."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

HOLD = """
import signal, sys, threading
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
held = bytearray(int(sys.argv[1]) << 20)
threading.Event().wait()
"""
"""Allocates argv[1] MiB and exits cleanly on SIGTERM."""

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
