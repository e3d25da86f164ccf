"""Doctor's findings about container logs."""

from pathlib import Path

import pytest

from evictd.core.errors import HostError
from evictd.interfaces.doctor.checks.findings import Severity
from evictd.interfaces.doctor.checks.logs import LogFacts, check_logs
from evictd.interfaces.doctor.probes.logs import _is_writable
from evictd.runtimes.docker.reclaim.log_truncation import find_writable_root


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


@pytest.mark.parametrize("is_single", [True, False])
def test_missing_mount_names_the_variable_only_where_it_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_single: bool
) -> None:
    monkeypatch.setenv("EVICTD_CONFIG_COPY", str(tmp_path / "copy"))
    monkeypatch.setenv("EVICTD_SINGLE_CONTAINER", str(is_single).lower())
    with pytest.raises(HostError, match="has no writable mount of /data/containers; ") as caught:
        find_writable_root("/data", ["3fa9"], str(tmp_path))
    assert "add `- /data/containers:/engine/containers`" in str(caught.value)
    assert ("`DOCKER_CONTAINERS=/data/containers`" in str(caught.value)) is is_single
