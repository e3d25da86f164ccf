"""Fixtures that boot each guest once and share its results between tests."""

from collections.abc import Callable, Iterator

import pytest
from tests.guest import machine
from tests.guest.boots import BOOTS
from tests.guest.stock_host import StockHost
from tests.lab.conftest import capped_cgroup  # noqa: F401  # for the scenarios

from evictd.runtimes.docker import client, runtime
from lab.guest.qemu import Guest, GuestResult, collect_scenarios
from lab.timeouts import TIMEOUT_FACTOR

RESULTS = pytest.StashKey[dict[str, GuestResult]]()
ENGINE_DEADLINES = (
    (client, "LIST_SECONDS"),
    (client, "INSPECT_SECONDS"),
    (client, "STATISTICS_SECONDS"),
    (runtime, "CONFIRM_SECONDS"),
)
SLOWEST = 6
"""Number of slowest scenarios listed per boot."""


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Generate one host test per guest scenario."""
    if "scenario" in metafunc.fixturenames:
        pairs = [(boot, scenario) for boot in BOOTS for scenario in collect_scenarios(BOOTS[boot])]
        names = [f"{boot}-{scenario}" for boot, scenario in pairs]
        metafunc.parametrize(("boot", "scenario"), pairs, ids=names)


@pytest.fixture
def scaled_engine_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Scale evictd's engine timeouts for the slow emulated guest."""
    for module, name in ENGINE_DEADLINES:
        monkeypatch.setattr(module, name, getattr(module, name) * TIMEOUT_FACTOR)


@pytest.fixture
def host(stock_host: StockHost) -> Iterator[StockHost]:
    """Provide the stack without the events and kernel messages of earlier tests."""
    stock_host.forget_messages()
    yield stock_host
    print(*sorted(set(machine.apparmor_denials())), sep="\n")  # noqa: T201 - shown on failure
    machine.run("dmesg", "--clear")


@pytest.fixture(scope="session")
def guest_result(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Callable[[str], GuestResult]]:
    """Provide a function that runs a boot's selected scenarios once and returns the result.

    Boots that are not exclusive run in parallel, since their scenarios mostly wait.
    """
    results = request.config.stash.setdefault(RESULTS, {})
    wanted: dict[str, list[str]] = {}
    for item in request.session.items:
        if isinstance(item, pytest.Function) and "guest_result" in item.fixturenames:
            wanted.setdefault(item.callspec.params["boot"], []).append(
                item.callspec.params["scenario"]
            )
    parallel = [name for name in wanted if not BOOTS[name].is_exclusive]
    started: dict[str, Guest] = {}

    def wait_for_result(name: str) -> GuestResult:
        if name not in results:
            group = parallel if name in parallel else [name]
            for member in group:
                if member not in started:
                    directory = tmp_path_factory.mktemp(member)
                    started[member] = Guest(BOOTS[member], wanted[member], directory)
            results.update({member: started[member].wait() for member in group})
        return results[name]

    yield wait_for_result
    for guest in started.values():
        guest.end()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the durations measured inside the guests."""
    for name, result in terminalreporter.config.stash.get(RESULTS, {}).items():
        terminalreporter.section(f"guest {name}")
        for line in result.format_timings(SLOWEST):
            terminalreporter.write_line(line)
