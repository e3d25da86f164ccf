"""`evictd up` with its state on a real disk that is full, out of inodes or read-only."""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest
from tests.integration.deployment import LOCAL_NODE, TIMEOUT_SECONDS, Deployment, until
from tests.integration.fake_cgroups import FakeCgroups, create_cgroups
from tests.lab.small_disk import FAULTS, SmallDisk, mount_small_disk

from lab.ports import free_port

TOKEN = "a-token-for-the-full-disk-tests"  # noqa: S105 - not a secret
each_fault = pytest.mark.parametrize("fault", FAULTS)


@dataclass(kw_only=True)
class Host(Deployment):
    """A deployment whose processes and commands have their state on a small disk."""

    disk: SmallDisk
    cgroups: FakeCgroups

    @property
    def environment(self) -> dict[str, str]:
        return {**super().environment, "EVICTD_STATEFOLDER": str(self.disk.path / "state")}

    def ends(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self.beside, sys.executable, "-m", "evictd", *arguments],
            env=self.environment,
            check=False,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )

    @contextmanager
    def up(self) -> Iterator[None]:
        (self.directory / "up.log").unlink(missing_ok=True)
        with self.running("up"):
            self.await_workloads()
            yield
            assert "Traceback" not in self.log("up")

    @property
    def problems(self) -> str:
        return str(self.status("up").get("message", ""))

    def evict(self, name: str) -> None:
        """Let a new workload leak, and wait for its eviction."""
        workload = self.cgroups.start(name)
        until(
            f"{name} is observed", lambda: name in {pod["name"] for pod in self.await_workloads()}
        )
        workload.set_usage(950)
        events = self.subscriber.events
        until(f"{name} is evicted", lambda: name in str(events(LOCAL_NODE, "Evicted")))
        assert not workload.is_running

    def hold(self) -> dict[str, Any]:
        """Hold the workload `idle` through the HTTP API, and return the reply."""
        address = self.settings["gateway"]["listen"]
        until("the gateway listens", lambda: f"{address}/" in self.log("up"))
        request = Request(
            f"http://{address}/api/v1/nodes/{LOCAL_NODE}/holds",
            json.dumps({"seconds": 999, "workload": "idle", "includeHard": True}).encode(),
            {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"},
        )
        with urlopen(request, timeout=TIMEOUT_SECONDS) as reply:  # noqa: S310 - on loopback
            return dict(json.load(reply))

    def wait_for_hold(self) -> None:
        def list_states() -> list[str]:
            decision = self.subscriber.latest(f"{self.root}/decision") or {}
            return [command["state"] for command in decision.get("wishes", ())]

        until("the hold is in force", lambda: list_states() == ["InForce"])


@pytest.fixture
def host() -> Iterator[Host]:
    """Use a directory that the broker's user can reach, as it can `/var/lib`."""
    with (
        tempfile.TemporaryDirectory() as name,
        mount_small_disk(Path(name, "disk")) as disk,
        create_cgroups(Path(name)) as cgroups,
    ):
        cgroups.start("idle")
        settings = {
            "mode": "act",
            "lastResort": "none",
            "candidates": "all",
            "evictionHard": {"memory.available": "200Mi"},
            "sources": cgroups.sources,
            "gateway": {"listen": f"127.0.0.1:{free_port()}", "token": TOKEN, "allowWrites": True},
        }
        yield Host(
            directory=Path(name), settings=settings, beside=disk.beside, disk=disk, cgroups=cgroups
        )


def check_recovery(host: Host, fault: str) -> None:
    """Check that the fault is reported, and no longer once the disk is repaired."""
    expected = f"'s journal: {FAULTS[fault]}"
    until("the problem is reported", lambda: expected in host.problems)
    assert expected in " ".join(host.ends("status").stdout.split())
    host.disk.repair()
    until("everything is stored", lambda: not host.problems)


@each_fault
def test_first_start_protects_and_stores_its_state_later(host: Host, fault: str) -> None:
    host.disk.break_with(fault)
    with host.up():
        host.evict("leak")
        until("the logins are reported", lambda: "broker-logins.json" in host.problems)
        second = host.ends("up")
        assert "another evictd is using the state directory" in second.stderr
        check_recovery(host, fault)
        assert host.cgroups.workloads["idle"].is_running
    stored = {path.name for path in (host.disk.files / "state").iterdir()}
    assert stored >= {"broker-logins.json", "configuration-file", "usage-history", "events.jsonl"}
    assert "leak" in host.call("history").stdout


@each_fault
@pytest.mark.parametrize("ending", ["SIGTERM", "SIGKILL"])
def test_restart_reads_the_state_and_protects(host: Host, fault: str, ending: str) -> None:
    with host.up():
        host.evict("before")
        assert not host.hold()["warning"]
        until("the history is stored", lambda: "before" in host.call("history").stdout)
        if ending == "SIGKILL":
            broker = json.loads((host.disk.files / "state/broker-record.json").read_text())["pid"]
            host.kill("up")
            until("the broker exits", lambda: not Path(f"/proc/{broker}/fd/1").exists())
    state = host.disk.files / "state"
    # Only evictd's own files are left to recover from, and SQLite cannot recreate its index.
    for file in (state / "broker/mosquitto.db", *state.glob("*-shm")):
        file.unlink()
    host.disk.break_with(fault)
    with host.up():
        host.wait_for_hold()
        until(
            "the stop is recalled",
            lambda: "before" in str(host.subscriber.below(f"{host.root}/stopped")),
        )
        assert "before" in host.call("history").stdout
        host.evict("after")
        check_recovery(host, fault)
    history = host.call("history").stdout
    assert "before" in history
    assert "after" in history
    assert not list(state.rglob("*.damaged-*"))


@pytest.mark.parametrize("fault", ["space", "inodes"])
def test_hold_set_on_a_full_disk_survives_a_restart(host: Host, fault: str) -> None:
    with host.up():
        spare = host.disk.files / "state/accepted-holds.json.spare"
        until("space is reserved", spare.exists)
        for _ in range(3):
            host.disk.break_with(fault)
            reply = host.hold()
            assert (reply["done"], reply["warning"]) == (True, "")
    host.disk.break_with(fault)
    with host.up():
        host.wait_for_hold()
    assert not list(host.disk.files.rglob("*.damaged-*"))


@each_fault
def test_hold_that_is_not_stored_is_confirmed_with_a_warning(host: Host, fault: str) -> None:
    host.disk.break_with(fault)
    with host.up():
        reply = host.hold()
        command = host.call("hold", "1m", "-o", "json")
    assert reply["done"]
    for warning in (reply["warning"], json.loads(command.stdout)["warning"]):
        assert warning.startswith("the hold is not stored and may not survive a restart")
        assert warning.endswith(FAULTS[fault])
    assert "warning: the hold is not stored" in command.stderr
