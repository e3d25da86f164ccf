"""The guest is killed when it stops reporting results, however long it has run."""

import json
import subprocess
from types import SimpleNamespace

import pytest
from tests.guest.boots import PLAIN

from lab.guest import qemu

LIMIT = PLAIN.seconds_max


class FakeQemu:
    """Reports a scenario at each of the given times, and powers off after the last one."""

    def __init__(self, results, times):
        self.results, self.times, self.now, self.exit_code = results, list(times), 0, None

    def poll(self):
        return self.exit_code

    def kill(self):
        self.exit_code = -9 if self.exit_code is None else self.exit_code

    def wait(self, seconds):
        if self.exit_code is not None:
            return
        self.now += seconds
        if self.now >= self.times[0]:
            with self.results.open("a") as file:
                file.write(json.dumps({"scenario": self.times.pop(0), "phase": "begun"}) + "\n")
        if self.times:
            raise subprocess.TimeoutExpired("qemu", seconds)
        self.exit_code = 0


@pytest.mark.parametrize(
    ("times", "reported", "end"),
    [
        ([LIMIT - 100, 2 * LIMIT - 200, 3 * LIMIT - 300], 3, 3 * LIMIT - 300),
        ([100, 3 * LIMIT], 1, 100 + LIMIT),
        ([3 * LIMIT], 0, LIMIT),
    ],
    ids=["slow", "hung scenario", "hung boot"],
)
def test_only_a_silent_guest_is_killed(times, reported, end, tmp_path, monkeypatch):
    process = FakeQemu(tmp_path / "news", times)
    monkeypatch.setattr(qemu, "ensure_image", lambda: tmp_path)
    monkeypatch.setattr(qemu, "_write_job", lambda *_: None)
    monkeypatch.setattr(qemu, "time", SimpleNamespace(monotonic=lambda: process.now))
    monkeypatch.setattr(qemu.subprocess, "Popen", lambda *_, **__: process)
    result = qemu.Guest(PLAIN, (), tmp_path).wait()
    assert (list(result.scenarios), process.now) == (times[:reported], end)
    is_hung = reported < len(times)
    assert process.exit_code == (-9 if is_hung else 0)
    assert ("without a result" in result.end()) is is_hung
