"""The shipped Compose file with default thresholds, while the whole machine runs out of memory.

The tests share one stack and run in order. A protected database is always the largest process, so
the kernel would kill it first. Only the process that causes an incident may end.
"""

import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, suppress
from pathlib import Path

import pytest
from tests.guest import machine
from tests.guest.incidents import (
    assert_evicted_before_oom,
    assert_others_are_unharmed,
    start_leak,
    wait_for_end,
)
from tests.guest.machine import PROC, run, swap_enabled
from tests.guest.memory_user import LEAK_MIB_PER_SECOND
from tests.guest.stock_host import (
    CANDIDATE,
    CONNECT,
    DATA_ROOT,
    IMAGE_DISK,
    LEAKER,
    StockHost,
    container,
    leaking_build,
    run_stock_host,
)

from lab.paths import ROOT

pytestmark = pytest.mark.timeout(900, func_only=True)

SWAP_KINDS = ("none", "disk", "zram")
LEAK_SWAP_MIB = 128
THRASH_SWAP_MIB = 768
THRASH_EXCESS_MIB = 250
"""How far a thrashing working set exceeds the available memory. Swap never runs out."""
THRASH_AVAILABLE_MIB = 220
"""What a process that thrashes the page cache leaves available: more than the hard level."""
SLOW_READS = f"--device-read-iops={IMAGE_DISK}:150"
"""As on a hard disk. With a faster one, the emulated CPUs are the bottleneck and rarely stall."""
SERVER_KILLS = 3
"""How many children of a forking server the kernel kills before the test ends the server."""
ENGINE_CLIENTS = ("collector", "responder", "oom-guard")
"""The services that the Compose file exempts from AppArmor."""


@pytest.fixture(scope="module")
def stock_host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StockHost]:
    checkout = tmp_path_factory.mktemp("evictd", numbered=False)
    with run_stock_host(StockHost(checkout=checkout)) as started:
        yield started


def start_forking_server(host: StockHost, name: str) -> AbstractContextManager[int]:
    return container(host, name, "server", LEAK_MIB_PER_SECOND, script=LEAKER)


def test_host_has_cgroup_v2_systemd_and_apparmor(host: StockHost) -> None:
    assert (PROC / "1/comm").read_text() == "systemd\n"
    assert run("docker", "info", "--format={{.CgroupVersion}} {{.CgroupDriver}}") == "2 systemd\n"
    containers = host.services | {name: host.neighbors[name] for name in ("db", "web", "unlisted")}
    for name, pid in containers.items():
        process = PROC / str(pid)
        profile = "unconfined" if name in ENGINE_CLIENTS else "docker-default (enforce)"
        assert (process / "attr/current").read_text().strip() == profile, name
        assert (process / "cgroup").read_text().startswith("0::/system.slice/docker-"), name


def test_collector_has_a_psi_trigger(host: StockHost) -> None:
    """The collector keeps the file open only if the kernel accepts its trigger."""
    assert PROC / "pressure/memory" in machine.open_files(host.services["collector"])


def test_readme_example(host: StockHost, tmp_path: Path) -> None:
    readme = (ROOT / "README.md").read_text()
    assert CONNECT in readme
    subscribe, publish = (
        re.findall(rf"^{client} .*$", readme, re.MULTILINE)[0] for client in (r"\./sub", r"\./pub")
    )
    expected = re.findall(r"```console\n(.*?)```", readme, re.DOTALL)[0].split()
    received = tmp_path / "received"

    def topics() -> list[str]:
        return re.findall(r"^evictd/.*$", received.read_text(), re.MULTILINE)

    command = ("sh", "-c", f"exec stdbuf -oL {subscribe} --debug")
    with (
        received.open("wb") as output,
        subprocess.Popen(command, cwd=host.checkout, stdout=output) as subscriber,
    ):
        try:
            host.until("the client has subscribed", lambda: "SUBACK" in received.read_text())
            host.shell(publish)
            host.until("the demo workload is evicted", lambda: expected[-1] in topics())
        finally:
            subscriber.kill()
    assert sorted(topics()) == sorted(expected)


@pytest.mark.parametrize("swap", SWAP_KINDS)
def test_leaking_candidate_is_evicted(host: StockHost, swap: str) -> None:
    name = f"leak-{swap}"
    with swap_enabled(swap, LEAK_SWAP_MIB), start_leak(host, "candidate", name) as pid:
        assert assert_evicted_before_oom(host, pid) == f"_/{name}"


def test_candidate_that_thrashes_the_page_cache_is_evicted(host: StockHost) -> None:
    data, count = DATA_ROOT / "data", THRASH_AVAILABLE_MIB + THRASH_EXCESS_MIB
    run("dd", "if=/dev/zero", f"of={data}", "bs=1M", f"count={count}", "oflag=direct")
    options = (CANDIDATE, SLOW_READS, f"--volume={data}:/data:ro")
    size = machine.available_mib() - THRASH_AVAILABLE_MIB
    with container(host, "thrash-none", "thrash-file", size, *options) as pid:
        assert assert_evicted_before_oom(host, pid) == "_/thrash-none"


@pytest.mark.parametrize("swap", ["disk", "zram"])
def test_candidate_that_thrashes_swap_is_evicted(host: StockHost, swap: str) -> None:
    """Swap has room to spare, so that only the stalls make a threshold due."""
    name, size = f"thrash-{swap}", machine.available_mib() + THRASH_EXCESS_MIB
    with (
        swap_enabled(swap, THRASH_SWAP_MIB),
        container(host, name, "thrash", size, CANDIDATE, SLOW_READS) as pid,
    ):
        assert assert_evicted_before_oom(host, pid) == f"_/{name}"


@pytest.mark.parametrize(
    ("kind", "swap"), [("host", "none"), ("unlisted", "disk"), ("host", "zram")]
)
def test_kernel_is_steered_to_an_exempt_leak(host: StockHost, kind: str, swap: str) -> None:
    with swap_enabled(swap, LEAK_SWAP_MIB), start_leak(host, kind, f"{kind}-{swap}") as pid:
        wait_for_end(host, pid)
        assert machine.oom_victims() == [pid]
        assert_others_are_unharmed(host)
        assert host.events("OOMScoreRaised")
        assert not host.events("EvictionRequested")


def test_kernel_is_steered_to_each_child_of_a_forking_server(host: StockHost) -> None:
    earlier_kills = machine.count_oom_kills()
    with start_forking_server(host, "prefork") as pid:
        cgroup = machine.cgroup_of(pid)
        host.until(
            "the kernel has killed several children",
            lambda: (
                machine.count_oom_kills() - earlier_kills >= SERVER_KILLS
                or not all(map(machine.is_running, (pid, host.neighbors["db"])))
            ),
        )
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)  # the engine is slow while the host thrashes
    assert machine.oom_victim_cgroups() == {cgroup}
    assert_others_are_unharmed(host)
    assert "_/prefork" in {event["subject"] for event in host.events("OOMScoreRaised")}
    assert not host.events("EvictionRequested")


def test_kernel_is_steered_to_a_build(host: StockHost, tmp_path: Path) -> None:
    with leaking_build(host, tmp_path, LEAK_MIB_PER_SECOND) as pid:
        cgroup = machine.cgroup_of(pid)
        wait_for_end(host, pid)
    assert machine.oom_victim_cgroups() == {cgroup}
    assert_others_are_unharmed(host)
    assert any("build" in event["subject"] for event in host.events("OOMScoreRaised"))
    assert not host.events("EvictionRequested")


def test_score_is_restored_when_a_host_leak_ends(host: StockHost) -> None:
    def is_restored(pid: int) -> bool:
        subjects = (event["subject"] for event in host.events("OOMScoreRestored"))
        return f"host/python3-{pid}" in subjects

    with start_leak(host, "host", "transient") as pid:
        host.until("the score is raised", lambda: machine.oom_score_adj(pid) != 0)
        os.kill(pid, signal.SIGUSR1)
        host.until("the score is restored", lambda: is_restored(pid))
        assert machine.oom_score_adj(pid) == 0
        assert machine.oom_victims() == []
        assert_others_are_unharmed(host)


class TestLastResortEvict:
    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def _configure(cls, stock_host: StockHost) -> None:
        stock_host.configure("lastResort: evict")
        stock_host.restart_workers()

    @pytest.mark.parametrize(("kind", "swap"), [("host", "disk"), ("unlisted", "none")])
    def test_exempt_leak_is_evicted(self, host: StockHost, kind: str, swap: str) -> None:
        with swap_enabled(swap, LEAK_SWAP_MIB), start_leak(host, kind, f"evict-{kind}") as pid:
            assert_evicted_before_oom(host, pid)

    def test_forking_server_is_evicted(self, host: StockHost) -> None:
        with start_forking_server(host, "evict-prefork") as pid:
            assert assert_evicted_before_oom(host, pid) == "_/evict-prefork"

    def test_build_is_failed(self, host: StockHost, tmp_path: Path) -> None:
        with leaking_build(host, tmp_path, LEAK_MIB_PER_SECOND) as pid:
            assert "build" in assert_evicted_before_oom(host, pid)
