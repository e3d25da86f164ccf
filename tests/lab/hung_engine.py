"""Make the lab's own engine hang."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any


@contextmanager
def suspended(process: int) -> Iterator[None]:
    """Suspend a process with SIGSTOP to simulate a hang."""
    os.kill(process, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(process, signal.SIGCONT)


def engine_process(engine: Any) -> int:
    """Return dockerd's PID, after verifying that it belongs to this engine."""
    process = int((Path(engine.environment["ENGINE_FOLDER"]) / "dockerd.pid").read_text())
    assert str(engine.socket) in Path(f"/proc/{process}/cmdline").read_text()
    return process
