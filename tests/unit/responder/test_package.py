"""Tests for the exports and import cost of the public packages."""

import subprocess
import sys

import pytest

from evictd import client, responder, testing


def test_importing_responder_package_loads_no_runtime_or_worker() -> None:
    code = (
        "import sys, evictd.responder; "
        "print([name for name in sys.modules if 'runtimes' in name or name.endswith('.service')])"
    )
    result = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert result.stdout.strip() == "[]"


@pytest.mark.parametrize("package", [client, responder, testing])
def test_every_export_resolves(package) -> None:
    assert [name for name in package.__all__ if not hasattr(package, name)] == []
