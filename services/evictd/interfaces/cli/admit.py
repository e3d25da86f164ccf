"""`evictd admit`: report whether a cron job, CI runner or systemd unit may start."""

import logging
import math
import sys
import time
from collections.abc import Callable
from functools import cache

import click

from evictd.app.credentials import broker_address, connect_client
from evictd.app.host_discovery import node_name_for_checks
from evictd.app.host_sample import sample_host
from evictd.app.node_settings_lookup import rules_on_bus
from evictd.config import rules_of
from evictd.core import structs
from evictd.core.errors import PeerError
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE
from evictd.core.text.redaction import redact
from evictd.interfaces.cli.config_loading import load_running_config
from evictd.interfaces.cli.connection import (
    INTERRUPTED,
    BusOptions,
    bus_options,
    run_async,
    utc_now,
)
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.cli.parameter_types import Size
from evictd.interfaces.cli.ranking_input import build_snapshot
from evictd.interfaces.views.health.node_health import rule_out_clock_skew
from evictd.interfaces.views.predictions.admission import (
    EXCEEDS_CAPACITY,
    UNKNOWN,
    Admission,
    decide_admission,
    explain_outdated,
)
from evictd.interfaces.views.text.formatting import STRUCTURED, Output
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.system import logs
from evictd.system.concurrency import in_thread
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration

CONNECT_SECONDS = 3.0
RETRY_SECONDS = 2.0


@click.command("admit")
@click.option(
    "--memory",
    type=Size(),
    help="Memory that the job needs, such as 512Mi. Without it, the job is BestEffort.",
)
@click.option("--wait", is_flag=True, help="Wait until the job is admitted.")
@output_option(Output.TABLE, *STRUCTURED)
@bus_options(
    node="the local node",
    timeout="for admission with --wait (default: no limit), or else for the broker (default: 3s)",
)
def admit_command(bus: BusOptions, memory: int | None, wait: bool, output: str) -> None:
    """Exit 0 if a new job may start, or 1 with the reason.

    A job is refused under disk or PID pressure, and under memory pressure unless it has a --memory
    request. A request must fit above the memory thresholds. Nothing is reserved.

    If evictd is not running or its data is stale, the command measures this host itself.
    """
    configuration = load_running_config(bus.file, bus.broker)
    local_node = node_name_for_checks(configuration)
    node = bus.node or local_node
    if node == CENTRAL_NODE:
        raise click.UsageError("This is a central broker; name the job's node with --node.")
    logs.configure(worker="reader", node=node, level=logging.CRITICAL)
    seconds = CONNECT_SECONDS if wait or bus.timeout is None else bus.timeout
    warn_once = cache(print_notice)

    def check() -> Admission:
        try:
            return run_async(_ask_evictd(configuration, node, memory or 0, seconds))
        except PeerError as error:
            problem = redact(str(error))
        if node != local_node:
            return Admission(node=node, source="bus", message=problem)
        warn_once(f"warning: measuring this host directly: {problem}")
        return _measure_host(configuration, node, memory or 0)

    limit_seconds = math.inf if bus.timeout is None else bus.timeout
    try:
        admission = _wait_for_admission(check, limit_seconds) if wait else check()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    print_result(output, admission)
    if not admission.admitted:
        print_notice(f"evictd: not admitted: {admission.message}")
        sys.exit(1)


def _wait_for_admission(check: Callable[[], Admission], seconds: float) -> Admission:
    """Repeat the check until the job is admitted, can never be, or `seconds` have passed."""
    deadline, reported = time.monotonic() + seconds, ""
    while True:
        admission, left = check(), deadline - time.monotonic()
        if admission.admitted or admission.reason == EXCEEDS_CAPACITY or left <= 0:
            return admission
        if admission.reason != reported:
            print_notice(f"waiting: {admission.message}")
            reported = admission.reason
        time.sleep(min(RETRY_SECONDS, left))


async def _ask_evictd(
    configuration: Configuration, node: str, request: int, seconds: float
) -> Admission:
    """Decide from the node's published state. Raises `PeerError` if it is missing or stale."""
    address = await in_thread(lambda: broker_address(configuration))
    async with connect_client(configuration, address, node, seconds) as cache:
        await rule_out_clock_skew(cache, node, seconds)
        problem = explain_outdated(cache, node, utc_now())
        observation = cache.get(topics.OBSERVATION, node)
        pressure = cache.get(topics.PRESSURE, node)
    if problem or observation is None or pressure is None:
        raise PeerError(problem)
    update = PressureUpdate(pressure=pressure, observation=observation)
    return decide_admission(rules_on_bus(cache, configuration, node), update, request, "bus")


def _measure_host(configuration: Configuration, node: str, request: int) -> Admission:
    """Decide from one sample of this host and the configured thresholds."""
    signals = {threshold.signal for threshold in rules_of(configuration, node).thresholds}
    # That signal is read from the workloads' parent cgroup, which is found by listing them.
    needs_workloads = ALLOCATABLE_MEMORY_AVAILABLE in signals
    sample = sample_host(configuration, node, with_workloads=needs_workloads)
    snapshot = build_snapshot(configuration, sample.observation)
    admission = decide_admission(snapshot.rules, snapshot.update, request, "machine")
    if admission.reason != UNKNOWN:
        return admission
    failures = (f"{source}: {reason}" for source, reason in sorted(sample.failures.items()))
    message = "; ".join((admission.message, *failures, *sample.silent))
    return structs.replace(admission, message=message)
