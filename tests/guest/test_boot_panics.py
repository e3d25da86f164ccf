"""The guest boots again only if its kernel has panicked before the job started."""

from unittest.mock import Mock

import pytest
from tests.guest.boots import PLAIN

from lab.guest import qemu

PANIC = "Kernel panic - not syncing: Fatal exception in interrupt"
UP = qemu.BOOT_MARKER


@pytest.mark.parametrize(
    "consoles",
    [[UP], [PANIC, UP], [f"{UP}\n{PANIC}"], ["no such disk"], [PANIC] * qemu.BOOTS_MAX],
    ids=["healthy", "early panic", "late panic", "other failure", "constant panics"],
)
def test_only_an_early_panic_causes_another_boot(consoles, tmp_path, monkeypatch):
    remaining = list(consoles)

    def boot(*_arguments, **_options):
        (tmp_path / "console").write_text(remaining.pop(0))
        return Mock()

    monkeypatch.setattr(qemu, "ensure_image", lambda: tmp_path)
    monkeypatch.setattr(qemu, "_write_job", lambda *_: None)
    monkeypatch.setattr(qemu.subprocess, "Popen", boot)
    assert qemu.Guest(PLAIN, (), tmp_path).wait().console.strip() == consoles[-1]
    assert remaining == []
