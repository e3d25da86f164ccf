"""Start a leak on a `StockHost`, and check how it ends."""

from contextlib import AbstractContextManager

from tests.guest import machine
from tests.guest.stock_host import CANDIDATE, StockHost, container

LEAK_MIB = 1000
"""More than the available memory and swap together."""


def start_leak(host: StockHost, kind: str, name: str) -> AbstractContextManager[int]:
    if kind == "host":
        return machine.host_process(name, "leak", LEAK_MIB)
    return container(host, name, "leak", LEAK_MIB, *([CANDIDATE] if kind == "candidate" else []))


def wait_for_end(host: StockHost, pid: int) -> None:
    """Wait until the process ends, and check that it never outgrew the database."""
    sizes = []

    def has_ended() -> bool:
        sizes.append(machine.size_mib(pid))
        return not machine.is_running(pid)

    host.until(f"process {pid} has ended", has_ended)
    assert 0 < max(sizes) < machine.size_mib(host.neighbors["db"])


def assert_others_are_unharmed(host: StockHost) -> None:
    host.wait_for_observations(1)
    others = host.neighbors | host.services
    ended = [name for name, pid in others.items() if not machine.is_running(pid)]
    assert ended == [], f"{ended} ended\n{host.logs()}"
    host.until("no score is left raised", lambda: not machine.raised_scores())


def assert_evicted_before_oom(host: StockHost, pid: int) -> str:
    """Assert that evictd ends the process and nothing else. Return the event's subject."""
    wait_for_end(host, pid)
    assert machine.oom_victims() == []
    host.until("the eviction is reported", lambda: host.events("Evicted"))
    assert_others_are_unharmed(host)
    (evicted,) = host.events("Evicted")
    assert len(host.events("EvictionRequested")) == 1
    return str(evicted["subject"])
