"""The guest boots again only if the emulator has crashed it before any scenario failed."""

import json
from unittest.mock import Mock

import pytest
from tests.guest.boots import PLAIN

from lab.guest import qemu

UP = qemu.BOOT_MARKER
PANIC = "Kernel panic - not syncing: Fatal exception in interrupt"
FAULT = f"Oops: int3: 0000 [#1] PREEMPT SMP NOPTI\n{PANIC}"
CASES = {
    "healthy": ([UP], "passed"),
    "early fault": ([FAULT, UP], "passed"),
    "late fault": ([f"{UP}\n{FAULT}", UP], "passed"),
    "fault after a failure": ([f"{UP}\n{FAULT}"], "failed"),
    "constant faults": ([FAULT] * qemu.BOOTS_MAX, "passed"),
    "other early panic": ([PANIC], "passed"),
    "other late panic": ([f"{UP}\n{PANIC}"], "passed"),
    "other failure": (["no such disk"], "passed"),
}


@pytest.mark.parametrize(("consoles", "outcome"), CASES.values(), ids=CASES)
def test_only_a_fault_of_the_emulator_causes_another_boot(consoles, outcome, tmp_path, monkeypatch):
    remaining = list(consoles)
    record = {"scenario": "first", "phase": "call", "outcome": outcome, "seconds": 1, "output": ""}

    def boot(*_arguments, **_options):
        (tmp_path / "console").write_text(remaining.pop(0))
        (tmp_path / "news").write_text(json.dumps(record))
        return Mock()

    monkeypatch.setattr(qemu, "ensure_image", lambda: tmp_path)
    monkeypatch.setattr(qemu, "_write_job", lambda *_: None)
    monkeypatch.setattr(qemu.subprocess, "Popen", boot)
    assert qemu.Guest(PLAIN, (), tmp_path).wait().console.strip() == consoles[-1]
    assert remaining == []
