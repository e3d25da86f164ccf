"""The page about the systemd service, run with its own commands on a Podman 5 host.

The scenarios run in order, and each continues with the host that the one before it has left.
"""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.guest import bare_image, machine
from tests.guest.machine import MEMORY_USER, PROC, run
from tests.guest.podman import CONTENT, IMAGE, SETTINGS, SOCKET, podman
from tests.guest.units import list_broker_users, systemctl, unit_property

from lab.paths import ROOT
from lab.worker_processes import until

PAGE = ROOT / "docs/deployments/the-systemd-service.md"
CONFIGURATION = Path("/etc/evictd/evictd.yaml")
STATE, RUNTIME = Path("/var/lib/evictd"), Path("/run/evictd")
OPERATOR = "ada"
NO_EFFECT = "evictProcesses has no effect"
COMMAND_SECONDS = 900  # for pip
WAIT_SECONDS = 300
HEADROOM_MIB = 300

pytestmark = pytest.mark.timeout(1500)


def shell(script: str, *, check: bool = True) -> str:
    """Run commands in the checkout as a user with sudo, and return all their output."""
    finished = subprocess.run(
        ("runuser", "-u", OPERATOR, "--", "sh", "-ec", script),
        cwd=ROOT,
        env={"PATH": os.environ["PATH"]},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_SECONDS,
        check=False,
    )
    print(f"$ {script}\n{finished.stdout}")  # noqa: T201 - shown on failure
    assert not check or finished.returncode == 0, finished.stdout
    return finished.stdout


def follow(heading: str) -> str:
    """Run the commands below a heading of the page."""
    section = PAGE.read_text().partition(f"\n## {heading}\n")[2].partition("\n##")[0]
    (script,) = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    return shell(script)


def diagnose(state: str) -> dict[str, dict[str, Any]]:
    """Return doctor's findings of one severity by check."""
    findings = json.loads(shell("sudo evictd doctor -o json", check=False))
    return {item["check"]: item for item in findings if item["state"] == state}


def start_container(name: str, program: str, mebibytes: int, *options: str) -> int:
    """Run a `memory_user` program, and return its PID."""
    volumes = (f"--volume={bare_image.MOUNT}", f"--volume={MEMORY_USER}:/program.py:ro")
    command = ("python3", "-I", "-S", "/program.py", program, str(mebibytes))
    podman("run", "-d", "--network=none", f"--name={name}", *volumes, *options, IMAGE, *command)
    return int(podman("inspect", "--format={{.State.Pid}}", name))


def wait_until_listed() -> None:
    until(
        "the containers are listed",
        lambda: "_/web" in shell("sudo evictd rank", check=False),
        WAIT_SECONDS,
    )


def list_readable_files(user: str) -> list[str]:
    """Return the state files that a user can read if it knows their names."""
    files = [path for top in (STATE, RUNTIME) for path in top.rglob("*") if path.is_file()]
    assert STATE / "broker-logins.json" in files
    script = 'for file; do if [ -r "$file" ]; then echo "$file"; fi; done'
    return run("runuser", "-u", user, "--", "sh", "-c", script, "sh", *files).split()


@pytest.fixture(scope="module", autouse=True)
def leaker() -> Iterator[int]:
    """Prepare a host with two Podman containers, and yield the PID of the one that can leak.

    It has no Docker and no evictd, and Debian's broker runs, as it does after its installation.
    """
    Path("/usr/local/bin/evictd").unlink()
    run("hostname", "guest")
    Path("/etc/hosts").write_text("127.0.0.1 localhost guest\n")
    run("useradd", "--create-home", OPERATOR)
    Path(f"/etc/sudoers.d/{OPERATOR}").write_text(f"{OPERATOR} ALL=(ALL) NOPASSWD: ALL\n")
    systemctl("mask", "docker.service", "docker.socket")
    systemctl("start", "mosquitto")
    SETTINGS.parent.mkdir(parents=True, exist_ok=True)
    SETTINGS.write_text(CONTENT)
    podman("import", "-", IMAGE, stdin=bare_image.archive())
    start_container("web", "serve", 20)
    yield start_container("indexer", "leak", 2000, "--env=START_FILE=/start")
    print(run("journalctl", "-u", "evictd", "-n", "80", "-o", "cat"))  # noqa: T201


def test_page_leads_from_a_checkout_to_a_stopped_leak(leaker: int) -> None:
    follow("Prepare Podman")
    follow("Install and start")
    wait_until_listed()
    assert follow("List the workloads").count(NO_EFFECT) == 2, "from init and from rank"
    assert "evictProcesses: true" in CONFIGURATION.read_text()
    assert "mode act" in follow("Enable evictions")

    web = int(podman("inspect", "--format={{.State.Pid}}", "web"))
    size = machine.available_mib() - HEADROOM_MIB
    with machine.host_process("database", "serve", size) as database:
        until("the host is full", lambda: machine.size_mib(database) >= size, WAIT_SECONDS)
        (PROC / f"{leaker}/root/start").touch()
        until("the leak has ended", lambda: not machine.is_running(leaker), WAIT_SECONDS)
        assert machine.count_oom_kills() == 0
        assert machine.is_running(web)
        assert machine.is_running(database)
    until(
        "the eviction is recorded",
        lambda: re.search("indexer +Restarted", shell("sudo evictd history")),
        WAIT_SECONDS,
    )


def test_doctor_passes_on_a_healthy_podman_5() -> None:
    """It also probes the endpoints of the reclaim steps, and ignores Debian's broker."""
    steps = "{unusedImages: {enabled: true}, deadContainers: {enabled: true}}"
    report = shell(f"sudo EVICTD_RECLAIM='{steps}' evictd doctor")
    assert "Podman 5." in report
    assert re.search(r"ok +engine DELETE /images/\{id\} +allowed", report)
    assert re.search(r"ok +broker user", report)
    assert "swapaccount" not in report
    assert "mosquitto.service" not in report


def test_broker_is_unprivileged_and_the_state_is_private() -> None:
    """That also holds for a root broker's files, and for those that a command writes."""
    assert list_broker_users() == ["mosquitto"]
    systemctl("stop", "evictd")
    assert (STATE / "broker/mosquitto.db").exists()
    run("chown", "-R", "root:root", STATE)
    follow("Upgrade")
    assert list_broker_users() == ["mosquitto"]
    wait_until_listed()
    shell("sudo evictd hold 1m _/web")
    assert {path.stat().st_mode & 0o777 for path in (STATE, STATE / "broker")} == {0o700}
    assert {path.stat().st_mode & 0o777 for path in (STATE / "broker").iterdir()} == {0o600}
    assert list_readable_files(OPERATOR) == list_readable_files("mosquitto") == []
    assert "should not be run as root" not in run("journalctl", "-u", "evictd", "-o", "cat")


def test_file_in_the_working_directory_is_not_mistaken_for_the_one_in_use() -> None:
    written = shell("cd; sudo evictd init")
    assert f"sudo evictd init --update {CONFIGURATION}\n" in written
    assert "evictd reload" not in written
    assert f"the workers read {CONFIGURATION}, not" in shell("cd; sudo evictd doctor")


def test_drop_in_gives_evict_processes_its_effect() -> None:
    shell(diagnose("note")["process eviction"]["remedy"].split("`")[1])
    (drop_in,) = Path(unit_property("evictd", "DropInPaths")).parent.iterdir()
    printed = drop_in.read_text()
    shutil.rmtree(drop_in.parent)
    follow("Allow ending one process")
    assert drop_in.read_text() == printed
    wait_until_listed()
    assert "tries to end just one process" in shell("sudo evictd rank")


def test_doctor_leads_from_a_disabled_socket_to_listed_containers() -> None:
    systemctl("disable", "--now", "podman.socket")
    systemctl("stop", "podman.service")
    SOCKET.unlink(missing_ok=True)
    systemctl("restart", "evictd")
    assert "podman.socket" in shell(f"sudo evictd init --update {CONFIGURATION}")
    shell(diagnose("problem")["engine socket"]["remedy"].split("`")[1])
    assert "needs restart" in shell("sudo evictd reload")
    shell(diagnose("problem")["engine socket"]["remedy"].split("`")[1])
    wait_until_listed()
    assert diagnose("problem") == {}
