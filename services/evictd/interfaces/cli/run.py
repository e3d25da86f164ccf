"""`evictd up` runs all workers in one process; `evictd run` runs a single worker."""

import asyncio
from dataclasses import replace
from functools import partial
from pathlib import Path

import click
import structlog

from evictd.app.bootstrap import ROLES, Application, build_application, ensure_state_directory
from evictd.app.config_files import save_config_path
from evictd.app.credentials import (
    bridge_settings,
    operator_address,
    topic_responders,
    worker_address,
)
from evictd.app.liveness_files import forget_exit
from evictd.app.next_steps import NextSteps, list_steps
from evictd.bus.broker import OwnedBroker
from evictd.config import Loaded, is_owned, owned_port
from evictd.config.compile import listens_on_all_interfaces
from evictd.core.errors import InputError
from evictd.core.network.hosts import ALL_INTERFACES, LOOPBACK
from evictd.interfaces.cli.config_loading import load_startup_config
from evictd.interfaces.cli.options import process_options
from evictd.interfaces.cli.parameter_types import Choice
from evictd.interfaces.gateway.worker import with_gateway
from evictd.system.concurrency import in_thread
from evictd.system.logs import is_startup_quiet
from evictd.system.tuning.lazy_imports import call_in_child_process
from evictd.system.tuning.process_protection import lower_oom_score
from evictd_schemas.topics import WORKERS, Role
from evictd_schemas.values.decision import Mode

# Only the child process that checks the host loads the samplers.
lazy from evictd.interfaces.cli.startup_checks import print_host_warnings

log = structlog.get_logger(__name__)


@click.command("run")
@click.argument("worker", type=Choice(WORKERS))
@process_options
def run_command(worker: str, file: Path | None, broker: str | None, node: str | None) -> None:
    """Run one WORKER until SIGTERM. Requires the address of a running broker.

    The gateway can also join the broker of an `evictd up` on this host.
    """
    is_gateway = worker == Role.GATEWAY
    config, startup = load_startup_config(
        file,
        only_reports=is_gateway,
        needs_broker=True,
        warns=is_gateway or not is_startup_quiet(),
        broker=broker,
        node=node,
    )
    configuration = config.configuration
    if is_owned(configuration.broker) and not is_gateway:
        raise InputError(
            "a single worker needs the address of a broker: "
            "--broker mqtt://127.0.0.1:1883, or EVICTD_BROKER"
        )
    application = build_application(configuration, startup, (Role(worker),))
    if worker == Role.COLLECTOR:
        # Only the collector has access to the host.
        call_in_child_process(partial(_check_host, config, application.node))
    elif is_gateway:
        application = with_gateway(application)
    asyncio.run(application.run(operator_address(configuration, application.worker)))


@click.command("up")
@process_options
@click.option(
    "--without",
    type=Choice(ROLES),
    multiple=True,
    help="Leave out this worker, so that your own can replace it. Can be repeated.",
)
def up_command(
    file: Path | None, broker: str | None, node: str | None, without: tuple[str, ...]
) -> None:
    """Run all workers in this process until SIGTERM or Ctrl-C.

    Unless a broker is configured, evictd starts its own Mosquitto and stops it on exit. SIGHUP
    reloads the configuration.
    """
    roles = [role for role in ROLES if role not in without]
    if len(roles) < 2:
        raise click.UsageError("--without must leave two workers; `evictd run` starts a single one")

    config, startup = load_startup_config(file, broker=broker, node=node)
    application = with_gateway(build_application(config.configuration, startup, roles))
    if Role.COLLECTOR in roles:
        call_in_child_process(partial(_check_host, config, application.node))
    for worker in without:
        forget_exit(worker)
    save_config_path(ensure_state_directory(config.configuration), file)
    if not is_startup_quiet():
        _log_mode(application)
        steps = [*list_steps(config.configuration, file, broker)]
        next_steps = NextSteps(application.node, steps, awaits_decision=not without)
        application = replace(application, listeners=(next_steps,))
    asyncio.run(run_with_broker(application))


async def run_with_broker(application: Application) -> None:
    """Run the workers, starting and stopping a local broker if no external one is configured."""
    configuration = application.configuration
    if not is_owned(configuration.broker):
        await application.run(worker_address(configuration, application.worker))
        return
    directory = ensure_state_directory(configuration)
    port = owned_port(configuration.broker)
    await in_thread(lower_oom_score)  # before the broker starts, so that it inherits the score
    responders, bridge = topic_responders(configuration), bridge_settings(configuration)
    interface = ALL_INTERFACES if listens_on_all_interfaces(configuration.broker) else LOOPBACK
    async with OwnedBroker(directory, port, responders, bridge, interface=interface) as broker:
        await application.run(broker.address(application.worker))


def _log_mode(application: Application) -> None:
    mode = application.live.rules_of(application.node).mode
    effect = "evictions are enabled" if mode is Mode.ACT else "no workload will be stopped"
    log.info(f"starting; {effect}", mode=mode.value)
    for role in ROLES:
        if role not in application.roles:
            log.warning(f"this node is unprotected until your {role} connects")


def _check_host(config: Loaded, node: str) -> None:
    """Print startup warnings.

    `print_host_warnings` is imported lazily. This wrapper defers that import to the child process,
    whereas passing the name itself would trigger it in the parent.
    """
    print_host_warnings(config, node)
