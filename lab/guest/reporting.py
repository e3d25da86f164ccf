"""A pytest plugin for the guest that reports each test phase to the host as a JSON line.

Lines are written immediately, so earlier results survive a guest crash.
"""

import json
import os
from pathlib import Path

import pytest

RESULTS_DEVICE = Path(os.environ["GUEST_RESULTS_DEVICE"])


def _write_record(**record: object) -> None:
    with RESULTS_DEVICE.open("a") as device:
        device.write(json.dumps(record) + "\n")


def _printed(report: pytest.TestReport) -> str:
    """Return what the scenario printed in this phase."""
    return "".join(text for _, text in report.get_sections(f"Captured stdout {report.when}"))


def pytest_runtest_logstart(nodeid: str) -> None:
    _write_record(scenario=nodeid, phase="begun")


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    _write_record(
        scenario=report.nodeid,
        phase=report.when,
        outcome=report.outcome,
        seconds=round(report.duration, 2),
        output=report.longreprtext + _printed(report),
    )
