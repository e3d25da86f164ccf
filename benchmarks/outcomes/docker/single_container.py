"""The shipped single container, started with empty state for each run."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from benchmarks.reaction.compose import IN_SINGLE, SINGLE
from lab.compose_stack import ComposeStack
from lab.docker_engine import DockerEngine
from lab.paths import ROOT

CONFIGURATION = Path("evictd-config/evictd.yaml")
"""Relative to the run's directory."""


@contextmanager
def run_single_container(engine: DockerEngine, logs: Path) -> Iterator[ComposeStack]:
    """Start evictd and wait until it works. On exit, keep its configuration, log and events."""
    file = str(shutil.copy(ROOT / SINGLE, logs))
    stack = ComposeStack(engine=engine, variables={}, files=(file,), project="evictd")
    stack.start()
    try:
        engine.docker(*IN_SINGLE, "wait")
        yield stack
    finally:
        engine.docker("stop", "--time=2", "evictd")
        (logs / "evictd.log").write_text(stack.attempt("docker", "logs", "evictd").stderr)
        with suppress(FileNotFoundError):
            shutil.copy(logs / CONFIGURATION, logs)
        state = engine.docker("volume", "inspect", "--format={{.Mountpoint}}", "evictd-state")
        for events in Path(state.strip()).rglob("events.jsonl"):
            shutil.copy(events, logs)
        stack.compose("down", "--volumes")
