"""`evictProcesses` in the single container, while one worker exhausts memory and swap."""

from collections.abc import Iterator

import pytest
from tests.guest import machine
from tests.guest.incidents import LEAK_MIB, assert_others_are_unharmed
from tests.guest.machine import PROC, run
from tests.guest.memory_user import PREFORK_PORT, PREFORK_WORKERS
from tests.guest.stock_host import (
    CANDIDATE,
    SingleContainerHost,
    StockHost,
    run_stock_host,
    start_container,
)

pytestmark = pytest.mark.timeout(900, func_only=True)

SWAP_MIB = 256


@pytest.fixture(scope="module")
def stock_host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StockHost]:
    with run_stock_host(SingleContainerHost(checkout=tmp_path_factory.mktemp("shop"))) as started:
        yield started


def ask(server: int, request: str) -> str:
    script = f"exec 3<>/dev/tcp/127.0.0.1/{PREFORK_PORT}; echo {request} >&3; head -n 1 <&3"
    return run("nsenter", f"--target={server}", "--net", "bash", "-ec", script).strip()


def list_workers(server: int) -> set[int]:
    return set(map(int, (PROC / f"{server}/task/{server}/children").read_text().split()))


def is_checking(host: StockHost) -> bool:
    attempts = host.messages("decision")[-1].content["processEvictions"]
    return any(attempt["outcome"] == "Pending" for attempt in attempts)


def test_partly_swapped_worker_is_ended_and_its_server_keeps_running(host: StockHost) -> None:
    host.configure("evictProcesses: true")
    host.shell("docker exec evictd evictd reload")
    with machine.swap_enabled("disk", SWAP_MIB):
        server = start_container("app", "prefork", LEAK_MIB, CANDIDATE, "--user=1234")
        host.neighbors["app"] = server
        host.until("the workers run", lambda: len(list_workers(server)) == PREFORK_WORKERS)
        host.until("app is listed", lambda: host.is_listed("app"))
        host.wait_for_observations(3)
        workers, swapped_mib = list_workers(server), []

        def has_worker_ended() -> bool:
            swapped_mib.extend(machine.read_mib(PROC / f"{n}/status", "VmSwap") for n in workers)
            return not all(map(machine.is_running, workers))

        assert ask(server, "leak") == "ok"
        host.until("a worker has ended", has_worker_ended)
        assert machine.oom_victims() == []
        host.until("it is reported", lambda: host.events("ProcessEvicted") + host.events("Evicted"))
        host.until("evictd has checked the result", lambda: not is_checking(host))
        assert_others_are_unharmed(host)
        assert host.events("Evicted") == host.events("ProcessEvictionFailed") == []
        (ended,) = workers - list_workers(server)
        (event,) = host.events("ProcessEvicted")
        assert f"(PID {ended}) in _/app grew" in event["data"]["message"]
        assert len(list_workers(server)) == PREFORK_WORKERS
        assert ask(server, "ping") == "ok"
        assert max(swapped_mib) > 0
