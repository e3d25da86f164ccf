"""The single container with default thresholds, while the whole machine runs out of memory.

The tests share one container and run in order, beside the neighbors of `scenario_compose.py`.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.guest import machine
from tests.guest.incidents import (
    assert_evicted_before_oom,
    assert_others_are_unharmed,
    start_leak,
    wait_for_end,
)
from tests.guest.machine import PROC, run
from tests.guest.stock_host import (
    CANDIDATE,
    DATA_ROOT,
    IMAGE_DISK,
    SingleContainerHost,
    StockHost,
    container,
    run_stock_host,
)

from lab.paths import ROOT

pytestmark = pytest.mark.timeout(900, func_only=True)

SWAP_MIB = 256
TABLES_MIB = 900
READ_MIB_PER_SECOND = 12
SQUEEZED_MIB = 420
"""What the job leaves available: over a fifth of memory, and with all swap less than the tables."""


class ExaminedHost(SingleContainerHost):
    """Runs the guide's `doctor` after the installation, before the database takes the memory."""

    diagnosis = ""

    def install(self) -> None:
        super().install()
        guide = (ROOT / "docs/deployments/the-single-container.md").read_text()
        (doctor,) = re.findall(r"^docker exec .* doctor$", guide, re.MULTILINE)
        self.shell("docker exec evictd evictd wait")
        self.diagnosis = self.shell(f"{doctor} -o wide 2>&1 || echo exit code $?")


@pytest.fixture(scope="module")
def stock_host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StockHost]:
    with run_stock_host(ExaminedHost(checkout=tmp_path_factory.mktemp("shop"))) as started:
        yield started


def test_doctor_finds_no_problem_after_the_installation(host: ExaminedHost) -> None:
    text = host.diagnosis
    # The summary is on standard error, which `docker exec` does not keep in order with the checks.
    assert re.search(r"\b0 problems, ", text), text
    assert not re.search(r"exit code \d+$", text), text
    assert "v2 at /host/sys/fs/cgroup" in text, text
    assert "container evictd is the only instance" in text, text
    assert not re.search("cgroup PID limit|CPU quota", text), text


def test_broker_runs_outside_the_enforced_apparmor_profile(host: StockHost) -> None:
    profiles = Path("/sys/kernel/security/apparmor/profiles").read_text().splitlines()
    assert "mosquitto (enforce)" in profiles
    broker = PROC / str(host.services["mosquitto"])
    assert (broker / "attr/current").read_text().strip() == "unconfined"

    # At its packaged path, the same program is confined. Otherwise it would reject the setting.
    script = (
        'cp "$(command -v mosquitto)" /usr/sbin/ && echo invalid >/var/lib/evictd/test.conf'
        " && ! /usr/sbin/mosquitto -c /var/lib/evictd/test.conf 2>&1"
    )
    options = ("--rm", "--network=none", "--user=root", "--security-opt=apparmor:unconfined")
    output = run("docker", "run", *options, "--entrypoint=sh", "evictd:local", "-c", script)
    assert "Unable to open config file" in output
    denial = 'profile="mosquitto" name="/var/lib/evictd/test.conf"'
    assert denial in "".join(machine.apparmor_denials())


def test_is_protected_and_has_a_psi_trigger(host: StockHost) -> None:
    assert run("docker", "info", "--format={{.CgroupVersion}} {{.CgroupDriver}}") == "2 systemd\n"
    assert set(map(machine.oom_score_adj, host.services.values())) == {-900}
    assert PROC / "pressure/memory" in machine.open_files(host.services["evictd"])
    status = PROC / f"{host.services['evictd']}/status"
    host.until("memory is locked", lambda: machine.read_mib(status, "VmLck"))


def test_leaking_candidate_is_evicted_and_restored(host: StockHost) -> None:
    with start_leak(host, "candidate", "leak") as pid:
        assert assert_evicted_before_oom(host, pid) == "_/leak"
        host.until("the workload is restored", lambda: host.events("Restored"))
        assert run("docker", "inspect", "--format={{.State.Running}}", "leak") == "true\n"
    assert "_/leak grew from " in host.logs()


def test_kernel_is_steered_to_a_host_leak(host: StockHost) -> None:
    with start_leak(host, "host", "steered") as pid:
        wait_for_end(host, pid)
        assert machine.oom_victims() == [pid]
        assert_others_are_unharmed(host)
        assert host.events("OOMScoreRaised")


def test_host_leak_is_evicted_after_a_reload(host: StockHost) -> None:
    host.configure("lastResort: evict")
    host.shell("docker exec evictd evictd reload")
    with start_leak(host, "host", "evicted") as pid:
        assert_evicted_before_oom(host, pid)


def test_job_that_starves_a_database_is_evicted_despite_swap(host: StockHost) -> None:
    """No threshold on the whole host is met, so only the database's own stalls show the harm."""

    def is_starved() -> bool:
        latest = host.messages("observation")[-1].content
        return bool(latest["signals"]["psi.workload.starved"]["available"] < 100)

    run("docker", "rm", "--force", "db")  # The new database keeps its data in the page cache.
    tables = DATA_ROOT / "tables"
    run("dd", "if=/dev/zero", f"of={tables}", "bs=1M", f"count={TABLES_MIB}", "oflag=direct")
    options = ("--label=evictd.protect=true", f"--volume={tables}:/data:ro")
    with (
        machine.swap_enabled("disk", SWAP_MIB),
        container(host, "postgres", "query", 32, *options) as database,
    ):
        host.neighbors["db"] = database
        host.until("the cache is warm", (PROC / f"{database}/root/warm").exists)
        assert not host.events("EvictionThresholdMet")
        size = machine.available_mib() - SQUEEZED_MIB
        with container(host, "job", "work", size, CANDIDATE) as job:
            machine.limit_reads(database, IMAGE_DISK, READ_MIB_PER_SECOND)
            host.until("the job is evicted", lambda: host.events("Evicted"))
            host.until("the database has recovered", lambda: not is_starved())
            assert_others_are_unharmed(host)
            (request,) = host.events("EvictionRequested")
            assert request["subject"] == "_/job"
            assert request["data"]["signal"] == "psi.workload.starved"
            assert "_/postgres" in request["data"]["message"]
            assert machine.oom_victims() == []
            assert not machine.is_running(job)


def test_is_healthy_after_the_incidents(host: StockHost) -> None:
    inspect = ("docker", "inspect", "--format={{.State.Health.Status}}", "evictd")
    host.until("the engine reports it as healthy", lambda: run(*inspect) == "healthy\n")
