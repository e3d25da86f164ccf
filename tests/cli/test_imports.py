"""Commands that must start quickly or stay resident import only what they use."""

import subprocess
import sys

import pytest


@pytest.mark.parametrize(
    ("module", "unused"),
    [
        ("help", {"asyncio", "yaml", "evictd.client", "evictd.config"}),
        ("run", {"aiodocker", "evictd.cli.startup_checks", "evictd.views.formatting"}),
        ("run", {"evictd.collector.service", "evictd.evictor.service"}),
        ("startup_checks", {"aiohttp", "evictd.runtimes.systemd"}),
        ("startup_checks", {"evictd.operations", "evictd.views.ranking"}),
    ],
)
def test_module_does_not_import_unused_code(module: str, unused: set[str]) -> None:
    script = f"import sys, evictd.cli.{module}; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    assert not unused.intersection(imported)
