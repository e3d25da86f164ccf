"""Global test setup: a clean environment, and guards against blocking and real I/O."""

import asyncio
import gc
import logging
import os
import signal
import sys
import threading
from collections import Counter
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest
import structlog
from blockbuster import BlockBuster
from hypothesis import HealthCheck, settings
from hypothesis.internal import entropy
from hypothesis.internal.conjecture import providers
from looptime._internal import plugin as looptime_plugin

pytest.register_assert_rewrite(
    "tests.rigs.upgrade.operator_steps",
    "tests.unit.bus.bus_contract",
    "tests.unit.runtimes.runtime_contract",
)

# Ignore the developer's own evictd and container engine settings.
for name in tuple(os.environ):
    if name.startswith(("EVICTD_", "XDG_")) or name in {
        "DOCKER_HOST",
        "CONTAINER_HOST",
        "NOTIFY_SOCKET",
        "RUNTIME_DIRECTORY",
    }:
        del os.environ[name]

# A shell starts background jobs with SIGINT ignored. Child processes would inherit that and never
# see the Ctrl-C that some tests send; an installed handler is reset to the default on exec.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Test hosts are noisy, so examples have no deadline. Every run uses the same examples, except that
# `./test fuzz` selects the profile that draws new ones.
settings.register_profile(
    "evictd", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow]
)
settings.register_profile(
    "explore", settings.get_profile("evictd"), derandomize=False, print_blob=True
)
settings.load_profile("evictd")
# Hypothesis also draws constants from whichever modules happen to be imported, which varies with
# the scheduling of the tests. It has no setting to turn that off.
providers._get_local_constants = lambda: providers._local_constants

# At the default threshold, garbage collection takes a third of the time of collecting the tests.
gc.set_threshold(50_000)

ORDER_SEED = 1
"""Shuffles the tests in the same way in every run, unless `--randomly-seed` is given."""

LONG_MODULES = (
    "lab/deployments/test_walkthrough.py",
    "lab/disks/test_reclaim_during_deployments.py",
    "lab/deployments/test_first_host.py",
    "lab/evictions/test_changing_host.py",
    "lab/evictions/test_proxies.py",
    "lab/evictions/test_open_problems.py",
    "lab/evictions/test_process_eviction.py",
    "lab/deployments/test_compose_acceptance.py",
    "lab/deployments/test_compose.py",
    "lab/deployments/test_single_container.py",
    "lab/deployments/test_fresh_clone.py",
    "lab/deployments/test_install.py",
    "lab/deployments/test_install_safeguards.py",
    "lab/deployments/test_uninstall.py",
    "lab/deployments/test_example_projects.py",
    "lab/dashboards/test_dashboard_restart.py",
    "lab/deployments/test_smoke.py",
    "lab/evictions/test_last_resort.py",
    "lab/deployments/test_compose_full_disk.py",
    "integration/test_walkthrough.py",
    "integration/contract/test_forged_messages.py",
    "integration/scenarios/test_crash_recovery.py",
    "integration/test_responder_library.py",
    "integration/test_reload.py",
    "integration/test_startup_checks.py",
    "integration/test_cli_conventions.py",
    "integration/scenarios/test_configured_responders.py",
    "integration/scenarios/test_hold_durability.py",
    "integration/scenarios/test_holds.py",
    "integration/test_notifications.py",
    "integration/test_usage_history.py",
    "integration/native_api/test_responder.py",
    "integration/native_api/test_withdrawal.py",
    "unit/rules/host/pressure/test_last_resort.py",
    "unit/rules/host/restore/test_restore_plans.py",
    "simulation/test_properties.py",
    "integration/test_readme.py",
    "unit/responder/test_step_properties.py",
    "unit/workers/evictor/test_node_properties.py",
    "unit/workers/evaluator/test_state_machine.py",
    "unit/rules/eviction_requests/test_invariants.py",
    "unit/config/test_properties.py",
    "unit/workers/evictor/test_properties.py",
    "simulation/test_budgets.py",
)
"""Start first, in this order, so that no parallel run ends with one worker in a long module."""

REAL_IO_EVENTS = frozenset(
    {
        "socket.connect",
        "socket.bind",
        "subprocess.Popen",
        "os.posix_spawn",
        "os.fork",
    }
)
"""Audit events of operations that take real time and would never finish under virtual time.

Some Python versions do not audit thread creation, so `Thread.start` is patched instead.
"""


class RealIoGuard:
    """Rejects sockets and subprocesses while a test runs on virtual time.

    Audit hooks cannot be removed, so one hook is installed and toggled per test.
    """

    def __init__(self) -> None:
        self.on = False

        # Python calls the hook for every audit event, and a bound method makes that slower.
        def audit(event: str, arguments: tuple[Any, ...]) -> None:
            if self.on and event in REAL_IO_EVENTS:
                raise AssertionError(f"{event} under looptime: {arguments!r}")

        sys.addaudithook(audit)


GUARD = RealIoGuard()


def _cache_looptime_fixture_check() -> None:
    """Keep looptime from inspecting all of pytest-asyncio at every setup of every fixture."""
    should_patch, answers = looptime_plugin._should_patch, {}

    def should_patch_cached(
        fixture: pytest.FixtureDef[Any], request: pytest.FixtureRequest
    ) -> bool:
        key = fixture.func.__module__, fixture.argname
        if key not in answers:
            answers[key] = should_patch(fixture, request)
        return answers[key]

    looptime_plugin._should_patch = should_patch_cached


_cache_looptime_fixture_check()


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Seed pytest-randomly. An entry in `addopts` would fail wherever the plugin is disabled."""
    if config.getoption("randomly_seed", None) == "default":
        config.option.randomly_seed = ORDER_SEED


def pytest_itemcollected(item: pytest.Item) -> None:
    """Advance virtual time as soon as no task is ready to run.

    By default, looptime first polls for I/O 42 times. These tests use no sockets or threads.
    """
    if item.get_closest_marker("looptime") is not None:
        item.add_marker(pytest.mark.looptime(noop_cycles=0))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """In a parallel run, start the long modules, then the rest by their number of tests."""
    if not hasattr(config, "workerinput"):
        return
    ranks = {Path(__file__).parent / name: rank for rank, name in enumerate(LONG_MODULES)}
    sizes = Counter(item.path for item in items)
    items.sort(key=lambda item: (ranks.get(item.path, len(ranks)), -sizes[item.path]))


def pytest_collection_finish() -> None:
    """Exclude the imported modules and the collected tests from later garbage collections."""
    # Hypothesis checks that its generator has a referrer, and would not find a frozen one.
    with entropy.deterministic_PRNG():
        gc.freeze()


@pytest.fixture(scope="session", autouse=True)
def session_loop() -> Iterator[None]:
    """Provide an event loop for synchronous tests, and close it to avoid a ResourceWarning."""
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    yield
    asyncio.set_event_loop(None)
    loop.close()


@pytest.fixture(scope="session")
def blocking_call_detector() -> BlockBuster:
    """Build the detector once, since that takes longer than most tests."""
    return BlockBuster()


@pytest.fixture(autouse=True)
def forbid_blocking_calls(blocking_call_detector: BlockBuster) -> Iterator[None]:
    """Fail the test if it makes a blocking call inside a running event loop."""
    blocking_call_detector.activate()
    yield
    blocking_call_detector.deactivate()


@pytest.fixture(autouse=True)
def restore_logging() -> Iterator[None]:
    """Undo the process-wide logging setup of commands that a test runs in this process."""
    root = logging.getLogger()
    level = root.level
    yield
    root.setLevel(level)
    structlog.reset_defaults()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Forbid sockets, threads and subprocesses in tests marked `looptime`."""
    if item.get_closest_marker("looptime") is None:
        return (yield)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(threading.Thread, "start", _refuse_thread)
        patch.setattr(GUARD, "on", True)
        return (yield)


def _refuse_thread(thread: threading.Thread) -> None:
    raise AssertionError(f"thread started under looptime: {thread.name}")
