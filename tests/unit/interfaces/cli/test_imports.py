"""Commands that must start quickly or stay resident import only what they use."""

import subprocess
import sys
from pathlib import Path

import pytest

from evictd_schemas.events.definition import DEFINITIONS

WORKER_PROGRAM = """
import os, sys
from evictd.interfaces.cli import main

def exit_on_connecting_to_the_broker(event, arguments):
    if event == "socket.connect" and arguments[1] == ("127.0.0.1", 9):
        print(*sys.modules, flush=True)
        os._exit(0)

sys.addaudithook(exit_on_connecting_to_the_broker)
main()
"""
WORKERS = {
    f"evictd.workers.{name}"
    for name in ("collector", "evaluator", "evictor", "controller", "responder")
}
OPERATOR_CODE = {
    "evictd.interfaces.operations",
    "evictd.interfaces.views.configuration.effective",
    "evictd.interfaces.views.text.formatting",
}
HTTP_CODE = {"aiohttp", "email.message", "http.client", "importlib.metadata"}


@pytest.mark.parametrize(
    ("module", "unused"),
    [
        ("rank", {"aiodocker", "aiohttp"}),
        ("help", {"asyncio", "yaml", "evictd.client", "evictd.config"}),
        (
            "run",
            {
                "aiodocker",
                "evictd.interfaces.cli.startup_checks",
                "evictd.interfaces.views.text.formatting",
            },
        ),
        ("run", {"evictd.workers.collector.service", "evictd.workers.evictor.service"}),
        ("startup_checks", {"aiohttp", "evictd.runtimes.systemd"}),
        (
            "startup_checks",
            {"evictd.interfaces.operations", "evictd.interfaces.views.predictions.ranking"},
        ),
    ],
)
def test_module_does_not_import_unused_code(module: str, unused: set[str]) -> None:
    script = f"import sys, evictd.interfaces.cli.{module}; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    assert not unused.intersection(imported)


@pytest.mark.parametrize(
    ("arguments", "is_lazy"),
    [([], True), (["-o", "json", "ps"], True), (["hold"], True), (["up"], False), (["run"], False)],
)
def test_only_a_bus_client_imports_lazily_and_still_knows_every_event(arguments, is_lazy):
    script = """
import sys
import evictd.interfaces.cli as cli
cli.evictd = lambda: None
cli.main()
from evictd_schemas.events.definition import DEFINITIONS
print(sys.get_lazy_imports(), len(DEFINITIONS))
"""
    output = subprocess.check_output([sys.executable, "-c", script, *arguments], text=True)
    assert output.split() == ["all" if is_lazy else "normal", str(len(DEFINITIONS))]


@pytest.mark.parametrize(
    ("worker", "unused"),
    [
        ("collector", WORKERS | OPERATOR_CODE | {"aiohttp.web"}),
        ("evaluator", WORKERS | OPERATOR_CODE | HTTP_CODE),
        ("evictor", WORKERS | OPERATOR_CODE | HTTP_CODE),
        ("controller", WORKERS | OPERATOR_CODE | HTTP_CODE),
        ("responder", WORKERS | OPERATOR_CODE | {"aiohttp.web"}),
        (
            "gateway",
            {"aiodocker", "apprise", "evictd.workers.collector", "evictd.interfaces.simulation"},
        ),
    ],
)
def test_worker_imports_only_what_it_runs(tmp_path: Path, worker: str, unused: set[str]) -> None:
    environment = {
        "DOCKER_HOST": f"unix://{tmp_path}/none",
        "EVICTD_BROKER": "mqtt://127.0.0.1:9",
        "EVICTD_GATEWAY": "{listen: '127.0.0.1:0'}",
        "EVICTD_MODE": "act",
        "EVICTD_NODE": "edge",
        "EVICTD_LASTRESORT": "none",
        "EVICTD_STATEFOLDER": str(tmp_path),
        "RUNTIME_DIRECTORY": str(tmp_path),
    }
    command = [sys.executable, "-c", WORKER_PROGRAM, "run", worker]
    imported = set(subprocess.check_output(command, env=environment, text=True).split())
    package = f"evictd.{'interfaces' if worker == 'gateway' else 'workers'}.{worker}"
    assert imported & (unused | {package, "lightkube"}) == {package}
