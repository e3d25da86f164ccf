"""The Compose stack's start script, with the Mosquitto on PATH."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from lab.paths import ROOT
from lab.worker_processes import until

DAMAGED = "this is not a Mosquitto database"
OVERWRITING_BROKER = """#!/bin/sh
{mosquitto} "$@"
status=$?
: >{database}.new && mv {database}.new {database}
exit "$status"
"""
"""Saves an empty database after a failed start, as Mosquitto 2.1 does and 2.0 does not."""


class Bus:
    """A copy of the script whose directories are below `root`."""

    def __init__(self, root: Path) -> None:
        for name in ("config", "data", "tmp", "bin"):
            (root / name).mkdir()
        self.root = root
        self.database = root / "data/mosquitto.db"
        self.config = root / "config/mosquitto.conf"
        self.config.write_text(
            "user root\nlistener 0 socket\nallow_anonymous true\nlog_dest stdout\n"
            f"persistence true\npersistence_location {root}/data/\n"
        )
        script = (ROOT / "deploy/mosquitto/bus-start.sh").read_text()
        self._script = script.replace("/tmp/", f"{root}/tmp/").replace("/mosquitto/", f"{root}/")  # noqa: S108

    def start(self) -> subprocess.Popen[str]:
        return subprocess.Popen(
            ["/bin/sh", "-c", self._script],
            cwd=self.root,
            env={"PATH": f"{self.root}/bin:{os.environ['PATH']}"},
            stdout=subprocess.PIPE,
            text=True,
        )

    def run_and_stop(self) -> str:
        """Return the log of a broker that starts, and is then stopped."""
        process = self.start()
        try:
            until("the broker answers", self._accepts_message, 20)
        finally:
            process.terminate()
        return process.communicate(timeout=30)[0]

    def _accepts_message(self) -> bool:
        command = ["mosquitto_pub", "--unix", "socket", "-t", "probe", "-n", "-q", "1"]
        result = subprocess.run(command, cwd=self.root, capture_output=True, check=False)
        return result.returncode == 0

    def run_until_failure(self) -> str:
        process = self.start()
        log, _ = process.communicate(timeout=30)
        assert process.returncode != 0
        return log

    def read_damaged(self) -> list[str]:
        return [file.read_text() for file in self.root.glob("data/mosquitto.db.damaged-*")]


@pytest.mark.parametrize("overwrites", [False, True])
def test_damaged_database_is_kept(tmp_path: Path, overwrites: bool) -> None:
    bus = Bus(tmp_path)
    bus.database.write_text(DAMAGED)
    wrapper = tmp_path / "bin/mosquitto"
    if overwrites:
        mosquitto = shutil.which("mosquitto")
        wrapper.write_text(OVERWRITING_BROKER.format(mosquitto=mosquitto, database=bus.database))
        wrapper.chmod(0o755)

    assert "moved the damaged database" in bus.run_until_failure()
    wrapper.unlink(missing_ok=True)
    assert "Error" not in bus.run_and_stop()
    assert bus.read_damaged() == [DAMAGED]


def test_valid_database_survives_a_configuration_error(tmp_path: Path) -> None:
    bus = Bus(tmp_path)
    assert "Saving in-memory database" in bus.run_and_stop()
    saved = bus.database.read_bytes()
    with bus.config.open("a") as config:
        config.write("unknown_option true\n")

    bus.run_until_failure()
    assert (bus.database.read_bytes(), bus.read_damaged()) == (saved, [])
