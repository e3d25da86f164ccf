"""evictd running as the shipped systemd unit, evicting and restoring other units."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.guest.machine import available_mib, host_process, oom_score_adj, raised_scores
from tests.guest.units import list_broker_users, systemctl, unit_property

UNITS = Path("/run/systemd/system")
SETTINGS = Path("/etc/evictd/evictd.yaml")
SHIPPED = Path(__file__).parents[2] / "deploy" / "evictd.service"
STATE = Path("/var/lib/evictd")
DISK_DIRECTORIES = (STATE, Path("/var/tmp"))  # noqa: S108 - only a mount point
THRESHOLD_MIB = 400
CONFIGURATION = f"""\
mode: act
node: guest
evictionHard: {{memory.available: {THRESHOLD_MIB}Mi}}
evictionPressureTransitionPeriod: 2s
sources:
  intervalSeconds: 2
  runtimes:
    systemd: {{units: ["scenario-*", "dbus*"]}}
workloads:
  "systemd/scenario-spared.service": {{protect: true}}
  "systemd/scenario-worthy.service": {{priority: 1000}}
  "systemd/scenario-*": {{priority: -10}}
  "systemd/dbus*": {{priority: -100}}
"""
ALLOCATE = "import time; eaten = b'x' * ({amount} << 20); time.sleep(10000)"
UNIT_MIB = {"spared": 60, "worthy": 60, "cheap": 100}
"""Memory that each test unit allocates."""
WAIT_SECONDS = 120.0
POLL_SECONDS = 0.5


def wait_for(condition: Callable[[], object], message: str) -> None:
    """Wait for the condition, or fail with the message and evictd's journal."""
    end_seconds = time.monotonic() + WAIT_SECONDS
    pause = ["sleep", str(POLL_SECONDS)]
    while not condition():
        log = subprocess.run(
            ["journalctl", "-u", "evictd", "-n", "40", "-o", "cat"],
            capture_output=True,
            text=True,
            check=False,
        )
        assert time.monotonic() < end_seconds, (
            f"{message}; {available_mib()} MiB free\n{log.stdout}"
        )
        subprocess.run(pause, check=True)


def status() -> str:
    command = ["evictd", "status", "--timeout", "30"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def start_memory_hog(amount_mib: int) -> subprocess.Popen[bytes]:
    """Allocate memory in a process that belongs to no workload."""
    return subprocess.Popen([sys.executable, "-c", ALLOCATE.format(amount=amount_mib)])


@pytest.fixture
def installed_units() -> Iterator[None]:
    """Install the shipped unit with the guest's executable, and start the test units."""
    UNITS.mkdir(parents=True, exist_ok=True)
    SETTINGS.parent.mkdir(exist_ok=True)
    SETTINGS.write_text(CONFIGURATION)
    program = shutil.which("evictd")
    unit = SHIPPED.read_text().replace("=/opt/evictd/bin/evictd ", f"={program} ")
    unit = unit.replace("[Service]\n", "[Service]\nEnvironment=PYTHONPATH=/job\n")
    (UNITS / "evictd.service").write_text(unit)
    for name, amount_mib in UNIT_MIB.items():
        command = f'{sys.executable} -c "{ALLOCATE.format(amount=amount_mib)}"'
        text = f"[Service]\nExecStart={command}\nRestart=always\n"
        (UNITS / f"scenario-{name}.service").write_text(text)
    systemctl("daemon-reload")
    systemctl("start", *(f"scenario-{name}" for name in UNIT_MIB))
    yield
    names = ("evictd", *(f"scenario-{name}" for name in UNIT_MIB))
    systemctl("stop", *names)
    for name in names:
        (UNITS / f"{name}.service").unlink()
    systemctl("daemon-reload")


def test_lowest_priority_unit_is_evicted_and_restored(installed_units: None) -> None:
    """The high-priority unit, the protected unit and D-Bus must keep running."""
    systemctl("start", "evictd")
    before = {name: unit_property(f"scenario-{name}", "InvocationID") for name in UNIT_MIB}
    bus = unit_property("dbus.service", "MainPID")
    wait_for(lambda: available_mib() > THRESHOLD_MIB, "the guest has too little memory")
    others = start_memory_hog(available_mib() - THRESHOLD_MIB + 40)
    try:
        wait_for(
            lambda: unit_property("scenario-cheap") in ("inactive", "failed"),
            "the unit was not stopped",
        )
        wait_for(lambda: available_mib() > THRESHOLD_MIB, "memory did not recover")
    finally:
        others.kill()
        others.wait()
    wait_for(lambda: unit_property("scenario-cheap") == "active", "the unit was not restored")
    after = {name: unit_property(f"scenario-{name}", "InvocationID") for name in UNIT_MIB}
    assert {name for name in UNIT_MIB if after[name] != before[name]} == {"cheap"}
    assert unit_property("dbus.service", "MainPID") == bus
    status = Path("/proc", unit_property("evictd", "MainPID"), "status").read_text()
    assert re.search(r"VmLck:\s+[1-9]", status)


@pytest.fixture
def failed_disk(request: pytest.FixtureRequest) -> Iterator[None]:
    """Put the unit's directories on file systems with the mount options in the parameter."""
    for directory in DISK_DIRECTORIES:
        directory.mkdir(exist_ok=True)
        options = f"mode=0700,{request.param}"
        subprocess.run(["mount", "-t", "tmpfs", "-o", options, "failed", directory], check=True)
        # As after a disk error, the file system can be read-only while its mounts are not.
        subprocess.run(["mount", "-o", "remount,bind,rw", directory], check=True)
    yield
    subprocess.run(["umount", "--lazy", *DISK_DIRECTORIES], check=True)


@pytest.mark.parametrize("failed_disk", ["nr_inodes=1", "ro"], indirect=True)
def test_unit_starts_and_protects_on_a_failed_disk(
    failed_disk: None, installed_units: None
) -> None:
    systemctl("start", "evictd")
    wait_for(lambda: "cannot store" in status(), "the disk was not reported")
    assert list_broker_users() == ["mosquitto"]
    others = start_memory_hog(available_mib() - THRESHOLD_MIB + 40)
    try:
        wait_for(
            lambda: unit_property("scenario-cheap") in ("inactive", "failed"),
            "the unit was not stopped",
        )
    finally:
        others.kill()
        others.wait()
    subprocess.run(["mount", "-o", "remount,rw,nr_inodes=100", STATE], check=True)
    wait_for((STATE / "broker-logins.json").exists, "the logins were not stored")
    wait_for(lambda: "mode act" in (text := status()) and "cannot store" not in text, "not stored")
    assert unit_property("evictd", "NRestarts") == "0"


def test_score_of_a_leaking_host_process_is_raised_and_restored(installed_units: None) -> None:
    """The process belongs to another user, and the unit's sandbox must allow both writes."""
    threshold_mib = available_mib() // 4  # scores stay raised below twice the threshold
    SETTINGS.write_text(CONFIGURATION.replace(f"{THRESHOLD_MIB}Mi", f"{threshold_mib}Mi"))
    systemctl("start", "evictd")
    with host_process("leak", "leak", available_mib() - threshold_mib) as pid:
        wait_for(lambda: oom_score_adj(pid), "the score was not raised")
        assert set(raised_scores()) == {pid}
        os.kill(pid, signal.SIGUSR1)
        wait_for(lambda: oom_score_adj(pid) == 0, "the score was not restored")


def test_systemctl_reload_applies_a_valid_file_only(installed_units: None) -> None:
    systemctl("start", "evictd")
    wait_for(lambda: "mode act" in status(), "evictd did not start")
    pid = unit_property("evictd", "MainPID")
    SETTINGS.write_text(CONFIGURATION.replace("mode: act", "mdoe: observe"))
    assert subprocess.run(["systemctl", "reload", "evictd"], check=False).returncode != 0
    SETTINGS.write_text(CONFIGURATION.replace("mode: act", "mode: dry-run"))
    systemctl("reload", "evictd")
    wait_for(lambda: "mode dry-run" in status(), "the mode did not change")
    assert unit_property("evictd", "MainPID") == pid
