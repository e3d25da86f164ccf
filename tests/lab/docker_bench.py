"""The runtime contract's bench for a real engine."""

import itertools
import signal
from contextlib import suppress
from functools import partial
from typing import Any

import anyio
import pytest
from tests.waiting import until

from evictd.runtimes.docker import DockerRuntime, Engine, client

EXITS_ON_SIGTERM = "trap 'exit 3' TERM; while :; do sleep 0.1; done"
IGNORES_SIGTERM = "trap '' TERM; while :; do sleep 0.1; done"
NUMBERS = itertools.count(1)
SLOW_ENGINE_SECONDS = 30.0


def allow_slow_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    """Extend the client's shortest timeouts, which a healthy engine can exceed on a busy host."""
    monkeypatch.setattr(client, "INSPECT_SECONDS", SLOW_ENGINE_SECONDS)
    monkeypatch.setattr(client, "LIST_SECONDS", SLOW_ENGINE_SECONDS)


async def is_sigterm_trapped(process: int) -> bool:
    """Check whether the shell has set its trap. Until then, PID 1 discards SIGTERM."""
    status = await anyio.Path(f"/proc/{process}/status").read_text()
    if status.startswith("Name:\trunc:"):  # runc catches SIGTERM until it executes the command
        return False
    masks = [line.split()[1] for line in status.splitlines() if line.startswith(("SigI", "SigC"))]
    return any(int(mask, 16) >> (signal.SIGTERM - 1) & 1 for mask in masks)


class DockerBench:
    """Runs containers with the `docker` client, labelled as a unique Compose project."""

    def __init__(self, engine: Any) -> None:
        self.engine = engine
        self.project = f"bench{next(NUMBERS)}"
        self.runtime = DockerRuntime(Engine(engine.host), own_names=("the-broker",))

    async def start(self, name: str, *, deaf: bool = False, protected: bool = False) -> None:
        labels = {"evictd.protect": "true"} if protected else {}
        container = await self.run(
            name, script=IGNORES_SIGTERM if deaf else EXITS_ON_SIGTERM, labels=labels
        )
        process = await self.docker("inspect", "--format={{.State.Pid}}", container)
        await until(lambda: is_sigterm_trapped(int(process)))

    async def end(self, name: str) -> None:
        await self.docker("rm", "--force", f"{self.project}-{name}-1")

    async def run(
        self,
        name: str,
        *options: str,
        number: int = 1,
        script: str = EXITS_ON_SIGTERM,
        labels: dict[str, str] | None = None,
    ) -> str:
        """Start a container with Compose labels and return its ID."""
        all_labels = {
            "com.docker.compose.project": self.project,
            "com.docker.compose.service": name,
            "com.docker.compose.container-number": str(number),
            **(labels or {}),
        }
        label_options = [f"--label={key}={value}" for key, value in all_labels.items()]
        container = f"{self.project}-{name}-{number}"
        command = (
            "run",
            "--detach",
            "--network=none",
            f"--name={container}",
            *label_options,
            *options,
        )
        printed = await self.docker(*command, self.engine.image, "sh", "-c", script)
        return printed.strip()

    async def docker(self, *arguments: str) -> str:
        """Run the `docker` client in a thread."""
        call = partial(self.engine.docker, *arguments)
        return str(await anyio.to_thread.run_sync(call))

    async def clear(self) -> None:
        """Remove this project's containers."""
        selector = f"label=com.docker.compose.project={self.project}"
        while ids := (await self.docker("ps", "--all", "--quiet", f"--filter={selector}")).split():
            with suppress(AssertionError):  # the engine may be removing a `--rm` container itself
                await self.docker("rm", "--force", *ids)
