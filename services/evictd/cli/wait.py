"""`evictd wait`: wait until the workers protect this node, and say so in one line."""

import sys
from dataclasses import replace
from pathlib import Path

import anyio
import click

from evictd.app import config_files
from evictd.app.host_discovery import local_node_name
from evictd.cli.config_loading import find_active_file, load_config_quietly
from evictd.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.cli.output import print_notice
from evictd.client import Cache
from evictd.config import ConfigurationError, rules_of
from evictd.config.listen_address import format_url, parse_listen_address
from evictd.core.compiled_config import Mode
from evictd.core.errors import EvictdError
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.redaction import redact
from evictd.operations.reply_watcher import TimedOutError
from evictd.views.formatting import format_list
from evictd.views.node_health import REQUIRED_ROLES, explain_unreachable
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.integrations import Gateway
from evictd_schemas.topics import ALL, Role

WAIT_SECONDS = 180.0
"""Six interpreters start slowly on a small board."""
POLL_SECONDS = 0.1


@click.command("wait")
@click.option("--config-only", is_flag=True, help="Exit at once if the configuration is valid.")
@bus_options(node="the local node", timeout="for the workers. Default: 3m")
def wait_command(bus: BusOptions, *, config_only: bool) -> None:
    """Wait until all workers run and have evaluated the node, then print its mode and dashboard.

    Exits with code 3 if the configuration file is invalid, after saying whether the workers
    continue with their last valid one, and with code 6 if they are not ready in time.
    """
    file = find_active_file(bus.file)
    try:
        configuration = load_config_quietly(file, broker=bus.broker)
    except ConfigurationError as error:
        if file is None:
            raise
        print_notice(redact(str(error)))
        print_notice(_describe_fallback(bus, file, error))
        sys.exit(error.exit_code)
    if not config_only:
        click.echo(f"evictd is ready {_wait(bus, configuration)}")


def _describe_fallback(bus: BusOptions, file: Path, error: ConfigurationError) -> str:
    last_valid = config_files.find_last_valid(config_files.read_config(file), error)
    if last_valid is None:
        return "found no earlier valid configuration, so workers cannot start to protect this node"
    try:
        state = _wait(bus, last_valid.parse({"broker": bus.broker}).configuration)
    except EvictdError as failure:
        return redact(str(failure))
    return f"evictd keeps running with the last valid configuration {state}"


def _wait(bus: BusOptions, configuration: Configuration) -> str:
    """Wait for the workers, and describe the node, mode and dashboard."""
    node = bus.node or local_node_name(configuration)
    mode = run_async(_wait_for_mode(replace(bus, loaded=configuration), node))
    if mode == Mode.OBSERVE and rules_of(configuration, node).mode is not Mode.OBSERVE:
        mode = f"{mode}, until a workload is opted in"
    return f"on node {node} in mode {mode}{_describe(configuration.gateway)}"


async def _wait_for_mode(bus: BusOptions, node: str) -> str:
    seconds = WAIT_SECONDS if bus.timeout is None else bus.timeout
    deadline = anyio.current_time() + seconds
    async with bus.connect(seconds) as cache:
        while problem := _explain_delay(cache, node):
            if anyio.current_time() >= deadline:
                raise TimedOutError(f"node {node} is not protected: {problem}; see the logs")
            await anyio.sleep(POLL_SECONDS)
        return cache.objects(topics.DECISION, node)[0].message.mode


def _explain_delay(cache: Cache, node: str) -> str:
    statuses = (entry.message for entry in cache.objects(topics.WORKER, node))
    online = {status.worker: status for status in statuses if status.status in ONLINE_STATUSES}
    if missing := [role.value for role in REQUIRED_ROLES if online.keys().isdisjoint((role, ALL))]:
        return f"not running: {format_list(missing)}"
    evictor, decision = online.get(Role.EVICTOR) or online[ALL], cache.get(topics.DECISION, node)
    if decision is None or decision.epoch < evictor.epoch:
        return "the evictor has made no decision since it started"
    return explain_unreachable(cache, node, utc_now())


def _describe(gateway: Gateway) -> str:
    if not gateway.enabled:
        return ""
    address = parse_listen_address(gateway.published or gateway.listen)
    if not address.port:
        return "; `docker compose ps` shows the dashboard's port" if gateway.published else ""
    return f"; the dashboard is at {format_url(address)}"
