"""`evictd reload`: apply the edited configuration file to the running workers."""

from collections.abc import Iterator
from dataclasses import replace

import click

from evictd.app import config_files
from evictd.app.config_check import check_config_file
from evictd.app.host_discovery import local_node_name
from evictd.app.keep_checks import find_keep_errors, find_keep_warnings
from evictd.app.startup_requirements import find_startup_problems
from evictd.app.unread_file import find_unread_file
from evictd.config.keep_lists import describe_suspensions
from evictd.config.validation.patterns import match_warnings
from evictd.config.validation.settings import locate_problem
from evictd.core.errors import InputError
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.core.text.formatting import sanitize_text
from evictd.interfaces.cli.config_loading import (
    load_config_quietly,
    print_warnings,
    select_running_config,
)
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.cli.service_notices import describe_missed_containers
from evictd.interfaces.operations.reload import ReloadResult, reload_node
from evictd.interfaces.views.reports.stopped_records import read_stopped_pods
from evictd.interfaces.views.text.formatting import STRUCTURED, Output, format_list
from evictd_schemas import Observation, topics
from evictd_schemas.configuration import Configuration

RELOAD_SECONDS = 30.0


@click.command("reload")
@output_option(Output.TABLE, *STRUCTURED)
@bus_options(node="the local node", timeout="for the workers. Default: 30s")
def reload_command(bus: BusOptions, output: str) -> None:
    """Apply the edited configuration file without a restart, and print what changed.

    The mode, thresholds, `workloads`, the other eviction settings, `reclaim` and `notifications`
    take effect at once. Keys such as `broker`, `sources`, `responders` and `gateway` need a
    restart. If the file is invalid, empty or missing, the running configuration stays and the exit
    code is 3.
    """
    version, loaded = "", None
    if (file := bus.file) is None:
        configuration = load_config_quietly(None, broker=bus.broker)
    else:
        try:
            text = config_files.read_config(file)
            config_files.refuse_blank(text)
            loaded = text.parse({"broker": bus.broker})
        except InputError as error:
            raise InputError(f"{error}\nthe running configuration is unchanged") from error
        print_warnings(
            (*loaded.warnings, *find_startup_problems(loaded), *find_keep_errors(loaded))
        )
        if warning := config_files.update_copy(file):
            print_notice(f"warning: {warning}")
        if config_files.return_to_default(file):
            print_notice(f"the local file is gone, so evictd uses {file}, also at its next start")
        configuration, version = loaded.configuration, text.version
    if configuration.node == CENTRAL_NODE:
        raise InputError("a node's configuration is reloaded on that node, not through the fleet")
    checked = check_config_file(file, {"broker": bus.broker}, is_reload=True)
    bus = replace(bus, loaded=select_running_config(file, checked, bus.broker))
    result, observation = run_async(
        _reload(bus, bus.node or local_node_name(configuration), version)
    )
    if loaded is not None and observation is not None:
        notes = match_warnings(configuration, observation, read_stopped_pods(configuration))
        print_warnings(tuple(locate_problem(note, loaded.locations) for note in notes))
        print_warnings(find_keep_warnings(loaded))
    if suspensions := describe_suspensions(configuration.reclaim):
        print_notice(f"warning: {suspensions}")
    for warning in _explain_lack_of_effect(bus, configuration, result):
        print_notice(f"warning: {sanitize_text(warning)}")
    print_result(output, result, *map(sanitize_text, _format_result(result)))


def _explain_lack_of_effect(
    bus: BusOptions, configuration: Configuration, result: ReloadResult
) -> Iterator[str]:
    """Yield why a successful reload of this host may not have protected it."""
    if bus.node is not None:
        return
    if unread := find_unread_file(bus.file, [result.file]):
        yield f"evictd does not read {unread}; put its settings into {result.file}"
    if missed := describe_missed_containers(configuration):
        yield missed


async def _reload(
    bus: BusOptions, node: str, version: str
) -> tuple[ReloadResult, Observation | None]:
    async with bus.connect(writable=True) as cache:
        seconds = RELOAD_SECONDS if bus.timeout is None else bus.timeout
        result = await reload_node(cache, node, version, seconds)
        return result, cache.get(topics.OBSERVATION, node)


def _format_result(result: ReloadResult) -> Iterator[str]:
    yield f"{result.node}: reloaded {result.file}"
    yield from (f"applied:       {change}" for change in result.changes or ("nothing new",))
    if result.needs_restart:
        yield f"needs restart: {', '.join(result.needs_restart)}"
    if result.offline:
        yield f"not running:   {format_list(result.offline)}"
