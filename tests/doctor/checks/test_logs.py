"""Doctor's findings about container logs."""

from pathlib import Path

import pytest

from evictd.doctor.checks.findings import Severity
from evictd.doctor.checks.logs import LogFacts, check_logs
from evictd.doctor.probes.logs import _is_writable


@pytest.mark.parametrize(
    ("facts", "states"),
    [
        (LogFacts(truncates=True), [Severity.OK]),
        (LogFacts(truncates=True, obstacle="read-only"), [Severity.PROBLEM]),
        (LogFacts(obstacle="read-only", is_single_container=True), [Severity.NOTE]),
        (LogFacts(obstacle="read-only"), []),
    ],
)
def test_impossible_truncation_fails_only_if_enabled(
    facts: LogFacts, states: list[Severity]
) -> None:
    assert [item.state for item in check_logs(facts) if item.check == "log truncation"] == states


@pytest.mark.parametrize("option", ["ro", "rw"])
def test_responder_in_another_container_is_judged_by_its_mounts(
    tmp_path: Path, option: str
) -> None:
    (tmp_path / "mountinfo").write_text(
        "1 0 0:40 / / ro,relatime - overlay overlay rw\n"
        f"2 1 8:1 /data/containers /engine/containers {option},relatime - ext4 /dev/sda1 rw\n"
    )
    assert _is_writable("/data", ["3fa9"], tmp_path) is (option == "rw")
