"""Lowering the OOM score, and retrying and reporting protections that are not permitted."""

import asyncio
import ctypes
import os
import resource
from unittest.mock import Mock

import pytest
from structlog.testing import capture_logs

from evictd.system.tuning import process_protection


@pytest.fixture(autouse=True)
def score_file(tmp_path, monkeypatch):
    monkeypatch.setattr(process_protection, "OOM_SCORE_FILE", tmp_path / "oom_score_adj")
    return process_protection.OOM_SCORE_FILE


@pytest.mark.parametrize(("before", "after"), [(0, -900), (200, -900), (-5, -5), (-1000, -1000)])
def test_score_is_lowered_unless_already_negative(score_file, before, after):
    score_file.write_text(f"{before}\n")
    assert process_protection.lower_oom_score()
    assert int(score_file.read_text()) == after


@pytest.mark.parametrize(("nice", "is_raised"), [(0, True), (5, False), (-5, False)])
def test_only_the_default_cpu_priority_is_raised(monkeypatch, nice, is_raised):
    changes = {}
    monkeypatch.setattr(os, "getpriority", lambda *_: nice)
    monkeypatch.setattr(os, "setpriority", lambda _, thread, value: changes.update({thread: value}))
    process_protection.raise_cpu_priority()
    assert (changes.get(os.getpid()) == -10) == is_raised


@pytest.mark.parametrize("unlimited", [-1, 2**63 - 1, 2**64 - 1])
def test_memory_is_locked_however_an_unlimited_limit_is_reported(monkeypatch, unlimited):
    libc = Mock(**{"mlockall.return_value": 0})
    monkeypatch.setattr(ctypes, "CDLL", lambda *_, **__: libc)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (unlimited, unlimited))
    process_protection.lock_memory()
    libc.mlockall.assert_called_once()


@pytest.mark.parametrize(
    ("second_attempt", "warnings"),
    [
        (None, ["cannot lower oom_score_adj"]),
        (PermissionError, ["cannot lock memory", "cannot lower oom_score_adj"]),
    ],
)
def test_only_lasting_refusals_are_logged(monkeypatch, second_attempt, warnings):
    lock_memory = Mock(side_effect=[PermissionError, second_attempt])
    monkeypatch.setattr(process_protection, "lock_memory", lock_memory)
    monkeypatch.setattr(process_protection, "ATTEMPT_DELAYS_SECONDS", (0, 0))
    monkeypatch.setattr(process_protection, "raise_cpu_priority", Mock())
    with capture_logs() as logs:
        asyncio.run(process_protection._protect())
    assert [entry["event"].partition(",")[0] for entry in logs] == warnings


@pytest.mark.parametrize("warns_of_locking", [False, True])
def test_quiet_startup_leaves_refusals_to_other_services(monkeypatch, warns_of_locking):
    monkeypatch.setenv("EVICTD_QUIET_STARTUP", "true")
    monkeypatch.setattr(process_protection, "lock_memory", Mock(side_effect=PermissionError))
    monkeypatch.setattr(process_protection, "lower_oom_score", Mock(return_value=False))
    monkeypatch.setattr(process_protection, "ATTEMPT_DELAYS_SECONDS", (0,))
    monkeypatch.setattr(process_protection, "raise_cpu_priority", Mock())
    with capture_logs() as logs:
        asyncio.run(process_protection._protect(warns_of_locking=warns_of_locking))
    warnings = [entry["event"] for entry in logs if entry["log_level"] == "warning"]
    assert [text.partition(",")[0] for text in warnings] == [
        "cannot lock memory"
    ] * warns_of_locking
