"""Run evictd with demo nodes, and open its dashboard."""

import socket
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page

from lab.ports import free_port
from lab.worker_processes import WorkerProcesses, until

EXAMPLES = Path(__file__).parents[2] / "examples/messages"
Json = dict[str, Any]


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def run_evictd(
    directory: Path, extra: dict[str, Any] | None = None, **gateway: str
) -> Iterator[WorkerProcesses]:
    broker_port, port = free_port(), free_port()
    settings = {
        "broker": f"owned:{broker_port}",
        "gateway": {"listen": f"127.0.0.1:{port}", **gateway},
        "sources": {"runtimes": {"docker": {"enabled": False}}},
        **(extra or {}),
    }
    processes = WorkerProcesses(directory=directory, settings=settings, node="host-1")

    with processes.started("up"):
        until("the gateway listens", lambda: is_listening(port))
        yield processes


@pytest.fixture(autouse=True)
def evictd(request: pytest.FixtureRequest) -> Iterator[WorkerProcesses]:
    """Run evictd, with the settings of an indirect parameter.

    As an autouse fixture it outlives the page, which would log its shutdown.
    """
    extra = getattr(request, "param", None)
    with (
        tempfile.TemporaryDirectory() as directory,
        run_evictd(Path(directory), extra) as processes,
    ):
        yield processes


def visit(page: Page, evictd: WorkerProcesses, route: str = "node=host-1") -> None:
    """Open a route, with a sign-in link unless the browser has a session."""
    url = f"http://{evictd.settings['gateway']['listen']}/#"
    if not page.context.cookies():
        url = evictd.call("sign-in").stdout.strip() + "&"
    page.goto(url + route)
    until("the browser is signed in", page.context.cookies)


def observe(
    evictd: WorkerProcesses, node: str, usage_mib: dict[str, int], available: str = "2Gi"
) -> None:
    pods = [
        {"namespace": "shop", "name": name, "stats": {"memory": {"workingSetBytes": f"{mib}Mi"}}}
        for name, mib in usage_mib.items()
    ]
    signals = {"memory.available": {"available": available, "capacity": "4Gi"}}
    evictd.send(f"evictd/v1/{node}/observation", {"signals": signals, "pods": pods}, retain=False)


def ago(seconds: int) -> str:
    return (datetime.now(UTC) - timedelta(seconds=seconds)).isoformat()


def add_problem(
    detail: Json, message: str, remedy: str = "wait", severity: str = "routine"
) -> None:
    """Add an open problem, which a demo node never has."""
    problem = {"severity": severity, "message": message, "remedy": remedy, "since": ago(60)}
    detail["summary"]["problems"].append(problem | {"detail": ""})
