"""`evictd wait`: wait until the workers protect this node, and say so in one line."""

import math
import sys
from dataclasses import replace
from functools import partial

import anyio
import click

from evictd.app.config_check import RejectedConfig, check_config_file
from evictd.app.credentials import broker_address
from evictd.app.host_discovery import local_node_name
from evictd.app.liveness_files import has_exited, liveness_files, read_reason
from evictd.app.node_settings_lookup import rules_on_bus
from evictd.client import Cache
from evictd.config.listen_address import format_url, parse_listen_address
from evictd.core import structs
from evictd.core.errors import EvictdError, InputError, PeerError
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.protocol.workers import select_online
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.redaction import redact
from evictd.interfaces.cli.client_config import find_published_address
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.operations.reply_watcher import TimedOutError
from evictd.interfaces.views.configuration.running_configuration import list_file_errors
from evictd.interfaces.views.health.gateway_health import (
    SERVE_RETRY_SECONDS_MAX,
    explain_gateway_failure,
    is_gateway_working,
    runs_gateway,
)
from evictd.interfaces.views.health.node_health import REQUIRED_ROLES, explain_unreachable
from evictd.interfaces.views.text.formatting import format_list
from evictd.rules.host.mode import format_mode
from evictd.system.concurrency import in_thread
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.integrations import Gateway
from evictd_schemas.topics import Role
from evictd_schemas.values.worker_status import FaultCode

WAIT_SECONDS = 180.0
"""The Compose stack's six Python processes start slowly on a single-board computer."""
POLL_SECONDS = 0.1
GATEWAY_FAILURE_SECONDS = 2 * SERVE_RETRY_SECONDS_MAX
"""Lets the gateway try again, in case the cause has just been corrected."""


@click.command("wait")
@click.option("--config-only", is_flag=True, help="Exit at once if the configuration is valid.")
@bus_options(node="the local node", timeout="for the workers. Default: 3m")
def wait_command(bus: BusOptions, *, config_only: bool) -> None:
    """Wait until all workers run and have evaluated the node, then print its mode and dashboard.

    Exits with code 3 if the configuration file is unusable, after saying whether the workers
    continue with their last valid one, and with code 6 if they are not ready in time or the gateway
    cannot start.
    """
    checked = check_config_file(bus.file, {"broker": bus.broker})
    if isinstance(checked, RejectedConfig):
        print_notice(redact(str(checked.error)))
        print_notice(_describe_fallback(bus, checked))
        sys.exit(InputError.exit_code if checked.fallback else checked.error.exit_code)
    if config_only:
        return
    for warning in checked.file_warnings:
        print_notice(f"warning: {warning}")
    configuration = checked.loaded.configuration
    state = _wait(bus, configuration, warns=True)
    click.echo(f"evictd is ready {state}{_describe_published_broker(configuration)}")


def _describe_published_broker(configuration: Configuration) -> str:
    """Say where the host reaches the Compose stack's broker; empty for any other broker."""
    try:
        address = find_published_address(broker_address(configuration))
    except InputError:  # The engine chose the port.
        return "; `docker compose ps` shows the MQTT port"
    return "" if address is None else f"; MQTT is at {address.host}:{address.port}"


def _describe_fallback(bus: BusOptions, checked: RejectedConfig) -> str:
    if (fallback := checked.fallback) is None:
        return "found no earlier valid configuration, so workers cannot start to protect this node"
    main = "" if checked.is_reference else "with the last valid configuration"
    substitutes = " and ".join(filter(None, (main, fallback.describe_substitutes())))
    if not fallback.has_broker:
        return f"only `evictd up` can run {substitutes}; see `evictd status`"
    configuration = fallback.loaded.configuration
    if "gateway" in fallback.omitted:
        configuration = structs.replace(configuration, gateway=Gateway(enabled=False))
    try:
        state = _wait(bus, configuration, warns=False)
    except EvictdError as failure:
        return redact(str(failure))
    return f"evictd keeps running {substitutes} {state}"


def _wait(bus: BusOptions, configuration: Configuration, *, warns: bool) -> str:
    """Wait for the workers, and describe the node, mode and dashboard.

    With `warns`, also say if the workers have rejected their file.
    """
    node = bus.node or local_node_name(configuration)
    return run_async(_describe_when_ready(replace(bus, loaded=configuration), node, warns=warns))


async def _describe_when_ready(bus: BusOptions, node: str, *, warns: bool) -> str:
    configuration = bus.configuration()
    seconds = WAIT_SECONDS if bus.timeout is None else bus.timeout
    deadline = anyio.current_time() + seconds
    await _wait_for_login(configuration, deadline)
    async with bus.connect(seconds) as cache:
        while problem := _explain_delay(cache, node) or await in_thread(
            partial(_explain_unhealthy, bus)
        ):
            # Fail at once if the engine's mount is missing, since waiting does not repair that.
            if anyio.current_time() >= deadline or problem == _explain_missing_mount(cache, node):
                raise TimedOutError(f"node {node} is not protected: {problem}; see the logs")
            await anyio.sleep(POLL_SECONDS)
        mode = _describe_mode(cache, configuration, node)
        for error in list_file_errors(cache, node) if warns else ():
            print_notice(f"warning: {sanitize_text(error)}; run `evictd reload`")
        has_gateway = await _wait_for_gateway(cache, node, configuration, deadline)
    return f"on node {node} in mode {mode}{_describe(configuration.gateway) if has_gateway else ''}"


def _describe_mode(cache: Cache, configuration: Configuration, node: str) -> str:
    """Return the evictor's mode, or the configured one if a custom evictor publishes none."""
    if (decision := cache.get(topics.DECISION, node)) is None:
        return rules_on_bus(cache, configuration, node).mode
    return format_mode(decision.mode, decision.mode_setting)


async def _wait_for_login(configuration: Configuration, deadline: float) -> None:
    """Wait until evictd's own broker has written its logins, which it does at its first start."""
    while anyio.current_time() < deadline:
        try:
            await in_thread(partial(broker_address, configuration))
        except PeerError:
            await anyio.sleep(POLL_SECONDS)
        else:
            return


async def _wait_for_gateway(
    cache: Cache, node: str, configuration: Configuration, deadline: float
) -> bool:
    """Return whether the node's gateway works, or False if it has none. Raises `TimedOutError`.

    Separate workers need not include a gateway, except under Compose, which publishes its port.
    """
    failing_since = math.inf
    while configuration.gateway.enabled:
        workers = [entry.message for entry in cache.objects(topics.WORKER, node)]
        if any(map(is_gateway_working, workers)):
            return True
        failure = await in_thread(partial(explain_gateway_failure, workers, configuration))
        is_online = any(map(runs_gateway, workers))
        if not (failure or is_online or configuration.gateway.published):
            break
        now = anyio.current_time()
        # A container that is being restarted may need much longer than a retry.
        is_restarting = configuration.gateway.published and not is_online
        failing_since = min(failing_since, now) if failure and not is_restarting else math.inf
        if now >= min(deadline, failing_since + GATEWAY_FAILURE_SECONDS):
            reason = sanitize_text(failure) or "the gateway has not started; see the logs"
            raise TimedOutError(f"the other workers run on node {node}, but {reason}")
        await anyio.sleep(POLL_SECONDS)
    return False


def _explain_delay(cache: Cache, node: str) -> str:
    """Say why the node is not protected yet; empty once it is."""
    statuses = [entry.message for entry in cache.objects(topics.WORKER, node)]
    if missing := [role.value for role in REQUIRED_ROLES if not select_online(statuses, role)]:
        return f"not running: {format_list(missing)}"

    if cache.find_custom_worker(node, Role.EVICTOR) is None:
        # Each start has a higher epoch.
        epoch = max(item.epoch for item in select_online(statuses, Role.EVICTOR))
        decision = cache.get(topics.DECISION, node)
        if decision is None or decision.epoch < epoch:
            return "the evictor has made no decision since it started"
    elif cache.get(topics.PRESSURE, node) is None:
        return "no observation has been evaluated"
    return _explain_missing_mount(cache, node) or explain_unreachable(cache, node, utc_now())


def _explain_missing_mount(cache: Cache, node: str) -> str:
    for entry in cache.objects(topics.WORKER, node):
        codes = {fault.code for fault in entry.message.faults}
        if entry.message.status in ONLINE_STATUSES and FaultCode.ENGINE_MOUNT in codes:
            return sanitize_text(entry.message.message)
    return ""


def _explain_unhealthy(bus: BusOptions) -> str:
    """Say why the local node's workers fail their health check; empty if they do not. Blocks."""
    files = [file for file in liveness_files() if bus.node is None and not has_exited(file)]
    reasons = (read_reason(file, "unhealthy") for file in files)
    return sanitize_text(next(filter(None, reasons), ""))


def _describe(gateway: Gateway) -> str:
    if not gateway.enabled:
        return ""
    address = parse_listen_address(gateway.published or gateway.listen)
    if not address.port:
        return "; `docker compose ps` shows the dashboard's port" if gateway.published else ""
    return f"; the dashboard is at {format_url(address)} (sign in with `evictd sign-in`)"
