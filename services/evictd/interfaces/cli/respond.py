"""`evictd respond`: run a command, webhook or MQTT topic responder without writing code."""

import asyncio
import shlex
from collections.abc import Sequence
from pathlib import Path

import click

from evictd.app.config_files import find_last_used_file
from evictd.app.credentials import operator_address
from evictd.app.host_discovery import engine_address, local_node_name
from evictd.client.cache import ALL_NODES
from evictd.config.validation.commands import command_problems
from evictd.config.validation.responders import exec_problem, webhook_problem
from evictd.core.errors import InputError
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.interfaces.cli.config_loading import load_client_config
from evictd.interfaces.cli.options import config_option
from evictd.interfaces.cli.parameter_types import Duration
from evictd.messages.validation.declared_responders import PRIORITY_MAX, PRIORITY_MIN
from evictd.responder.api import TIMEOUT_SECONDS
from evictd.responder.broker_connection import serve_until_signal
from evictd.rules.eviction_requests.responders import REGISTERED_PRIORITY
from evictd.workers.responder.hooks.from_config import build_responders
from evictd_schemas.configuration import ConfiguredResponder, Selector


@click.command("respond")
@config_option
@click.option("--name", help="Responder name, such as acme.io/drain.")
@click.option("--node", help="Node to serve, or + for all nodes. Default: the local node.")
@click.option("--broker", help="Broker, such as mqtt://127.0.0.1:1883.")
@click.option(
    "--select",
    "labels",
    multiple=True,
    metavar="LABEL=VALUE",
    help="Also handle workloads with these labels. Default: only those that name the responder.",
)
@click.option("--every", is_flag=True, help="Handle all workloads.")
@click.option(
    "-n", "--namespace", "namespaces", multiple=True, help="Only this namespace. Default: all."
)
@click.option(
    "--priority",
    type=click.IntRange(PRIORITY_MIN, PRIORITY_MAX),
    help=f"Higher priorities run first. Default: {REGISTERED_PRIORITY}.",
)
@click.option(
    "--timeout",
    "timeout_seconds",
    type=Duration(positive=True),
    help=f"Time limit for each eviction, such as 90s. Default: {TIMEOUT_SECONDS:g}s.",
)
@click.option(
    "--supports-dry-run",
    is_flag=True,
    help="Also run for dry-run evictions, with EVICTION_DRY_RUN=true.",
)
@click.option("--exec", "in_container", is_flag=True, help="Run COMMAND in the target container.")
@click.option(
    "--undo", metavar="'COMMAND...'", help="Run this in the same place if the eviction is canceled."
)
@click.option("--webhook", "url", help="POST to this URL instead of running a command.")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def respond_command(
    *,
    file: Path | None,
    name: str | None,
    node: str | None,
    broker: str | None,
    labels: Sequence[str],
    namespaces: Sequence[str],
    priority: int | None,
    timeout_seconds: float | None,
    url: str | None,
    undo: str | None,
    command: Sequence[str],
    every: bool,
    supports_dry_run: bool,
    in_container: bool,
) -> None:
    """Run COMMAND for each workload being evicted, before the workload is stopped.

    The eviction continues when COMMAND exits, and each line of output counts as progress. COMMAND
    receives SIGTERM if the responder is interrupted. Its environment includes EVICTION_NAMESPACE,
    EVICTION_POD, EVICTION_CONTAINER_ID, EVICTION_REASON and EVICTION_SIGNAL. The full list is in
    docs/guides/writing-a-responder.md.

    Without --name, runs every entry under `responders:` in --config, or in the file that evictd
    uses on this host. `evictd up` also runs those; this command takes precedence while it runs.

    Example: evictd respond --name acme.io/drain --select drain=yes --exec -- redis-cli save
    """
    if in_container and not command:
        raise click.UsageError("--exec needs -- COMMAND...")
    undo_command = _parse_undo(undo, command)
    if url is not None and (problem := webhook_problem(url)) is not None:
        raise click.BadParameter(problem, param_hint="--webhook")
    if file is None and name is None and not command and url is None:
        file = find_last_used_file()
    configuration = load_client_config(file, broker)
    entries, kubernetes = configuration.responders, configuration.sources.runtimes.kubernetes
    if in_container and (problem := exec_problem(configuration)) is not None:
        raise InputError(f"--exec {problem}")
    if name is not None:
        if bool(command) == (url is not None):
            raise click.UsageError("give either -- COMMAND... or --webhook URL")
        entry = ConfiguredResponder(
            name=name,
            command=() if in_container else tuple(command),
            exec=tuple(command) if in_container else (),
            undo=undo_command,
            webhook=url,
            timeout_seconds=timeout_seconds,
            selector=_parse_selector(labels, every=every),
            namespaces=tuple(namespaces),
            priority=priority,
            supports_dry_run=supports_dry_run,
        )
        entries = (entry,)
    elif command or url or not entries:
        raise click.UsageError("give --name and -- COMMAND..., or `responders:` in a configuration")
    undo_broker = operator_address(configuration) if any(item.undo for item in entries) else None
    responders = build_responders(entries, engine_address(configuration), kubernetes, undo_broker)
    address = operator_address(configuration)
    if node is None and configuration.node == CENTRAL_NODE:
        node = ALL_NODES
    asyncio.run(serve_until_signal(responders, address, node or local_node_name(configuration)))


def _parse_undo(text: str | None, command: Sequence[str]) -> tuple[str, ...]:
    if text is None:
        return ()
    if not command:
        raise click.UsageError("--undo needs -- COMMAND...")
    try:
        words = tuple(shlex.split(text))
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--undo") from None
    for problem in command_problems(words, "'rm /paused'"):
        raise click.BadParameter(problem, param_hint="--undo")
    return words


def _parse_selector(labels: Sequence[str], *, every: bool) -> Selector | None:
    for label in labels:
        if "=" not in label:
            raise click.BadParameter(f"{label!r} is not LABEL=VALUE", param_hint="--select")
    if every or labels:
        return Selector(match_labels=dict(label.split("=", 1) for label in labels))
    return None
