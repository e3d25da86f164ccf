"""The `config`, `access-list`, `node-name` and `schema` commands."""

import textwrap
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import click
import msgspec

from evictd.app.credentials import topic_responders
from evictd.app.host_discovery import SHARED_IDENTITY, local_node_name, node_name_for_checks
from evictd.app.host_sample import HostSample, sample_host
from evictd.app.keep_checks import find_keep_errors, find_keep_warnings
from evictd.app.startup_requirements import find_startup_problems
from evictd.bus.broker.acl import access_list, external_login_problem
from evictd.config import ConfigurationError, Loaded, rules_of
from evictd.config.validation.settings import locate_problem
from evictd.core.compiled_config import Rules
from evictd.core.errors import HostError
from evictd.interfaces.cli.config_loading import load_config, print_warnings
from evictd.interfaces.cli.options import active_config_option, config_option
from evictd.interfaces.cli.output import output_option, print_notice
from evictd.interfaces.cli.rank import print_opt_in_block
from evictd.interfaces.cli.ranking_input import build_snapshot
from evictd.interfaces.views.configuration.effective import (
    host_warnings,
    list_settings,
    threshold_rows,
)
from evictd.interfaces.views.configuration.omitted_responders import warn_about_omitted_responders
from evictd.interfaces.views.configuration.permitted_actions import format_permitted_actions
from evictd.interfaces.views.configuration.ties import tie_warnings
from evictd.interfaces.views.reports.stopped_records import read_stopped_pods
from evictd.interfaces.views.text.formatting import (
    EMPTY_CELL,
    STRUCTURED,
    Output,
    format_document,
    format_table,
)
from evictd.messages.demo_detection import NodeKind, node_kind
from evictd.system import files, storage
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import segment_problem
lazy from evictd_schemas.export import documents, json_schema

THRESHOLD_COLUMNS = ("THRESHOLD", "KIND", "VALUE", "CAPACITY", "AVAILABLE", "STATE")
EXPRESSION_WIDTH = 100
SHARED_FILE_MODE = 0o644
"""World-readable, because the other containers run as different users."""


@click.command("access-list")
@config_option
@click.argument("external_logins", nargs=-1, metavar="[USER=DOMAIN/KEY]...")
def access_list_command(file: Path | None, external_logins: tuple[str, ...]) -> None:
    """Print the access control list for Mosquitto's `acl_file`.

    Each USER=DOMAIN/KEY, such as mover=acme.io/mover, lets the broker user of an external program
    publish requests, responder reports and operator commands under that participant name. If an
    entry under `responders:` uses a workload topic, the user with that responder's name and the
    operator may publish to the topic.
    """
    logins = dict(map(parse_external_login, external_logins))
    if len(logins) < len(external_logins):
        raise click.BadParameter("each USER may be given only once")
    responders = topic_responders(load_config(file).configuration)
    click.echo(access_list(logins, responders), nl=False)


def parse_external_login(text: str) -> tuple[str, tuple[str, str]]:
    """Parse `USER=DOMAIN/KEY` into `(user, (domain, key))`. Raises `click.BadParameter`."""
    user, _, name = text.partition("=")
    domain, _, key = name.partition("/")
    if not user or any(segment_problem(level) for level in (domain, key)):
        raise click.BadParameter(f"{text!r} is not USER=DOMAIN/KEY, such as mover=acme.io/mover")
    if (problem := external_login_problem(user, (domain, key))) is not None:
        raise click.BadParameter(f"{text!r}: {problem}")
    return user, (domain, key)


@click.group("config")
def config_command() -> None:
    """Check and show the configuration."""


@config_command.command("check")
@active_config_option
@click.argument("argument", metavar="[FILE]", required=False, type=click.Path(path_type=Path))
@click.option("--kubelet", is_flag=True, help="Read FILE as a kubelet configuration or flags.")
@click.option("--node", help="Check the settings for this node without sampling the local host.")
@click.option("--formulas", is_flag=True, help="Also show the formula of each named threshold.")
@output_option(Output.TABLE, *STRUCTURED)
def check(
    file: Path | None,
    argument: Path | None,
    node: str | None,
    output: str,
    *,
    kubelet: bool,
    formulas: bool,
) -> None:
    """Validate FILE, by default the file that evictd uses on this host.

    Reports every error with its line, column and a suggested fix, warns about valid but suspicious
    settings, and shows what act mode may stop or delete, and each threshold's absolute value on
    this host. Also accepts a kubelet configuration. Exits with code 3 if the file is invalid or,
    without --node, if a worker could not start with it on this host.
    """
    source = argument or file
    config = load_config(source, kubelet=kubelet)
    configuration = config.configuration
    if errors := find_keep_errors(config):
        raise ConfigurationError(errors)
    if node is None:
        _check_startup(config)
    name = node or node_name_for_checks(configuration)
    rules = rules_of(configuration, name, _classify_node(configuration, node))
    sample = sample_host(configuration, name, with_workloads=True) if node is None else None
    stopped = () if sample is None else read_stopped_pods(configuration)
    if sample is None:
        notes = (
            *tie_warnings(configuration, rules, ()),
            *warn_about_omitted_responders(configuration, ()),
        )
        warnings = tuple(locate_problem(note, config.locations) for note in notes)
    else:
        warnings = host_warnings(config, sample.observation, stopped) + find_keep_warnings(config)
    print_warnings(warnings)
    count = len(
        rules.thresholds if sample is None else [*threshold_rows(rules, sample.observation)]
    )
    if output in STRUCTURED:
        result = {
            "file": None if source is None else str(source),
            "node": name,
            "mode": rules.mode,
            "activeThresholds": count,
            "warnings": [str(warning) for warning in (*config.warnings, *warnings)],
            "failedSources": {} if sample is None else sample.failures,
        }
        click.echo(format_document(result, output))
        return
    thresholds = "1 threshold" if count == 1 else f"{count} thresholds"
    click.echo(f"{source or 'defaults and environment'}: valid; {thresholds} active")
    if sample is not None:
        if not stopped:
            print_opt_in_block(configuration, sample.observation)
        click.echo("\n".join(format_host_report(config, sample, with_formulas=formulas)))


def _check_startup(config: Loaded) -> None:
    """Raise `ConfigurationError` if a worker could not start on this host."""
    problems = find_startup_problems(config)
    if problems and not config.configuration.sources.runtimes.kubernetes.enabled:
        raise ConfigurationError(problems)
    print_warnings(problems)  # A cluster's configuration names files that exist only in its pods.


@config_command.command("show")
@active_config_option
@click.option("--node", help="Show the settings for this node. Default: the local node.")
@click.option("--origin", is_flag=True, help="Show where each value was set.")
@output_option(Output.TABLE, *STRUCTURED)
def show(file: Path | None, node: str | None, output: str, *, origin: bool) -> None:
    """Print the effective configuration, including defaults."""
    config = load_config(file)
    print_notice(f"settings of {file or 'the defaults and the environment'}")
    kind = _classify_node(config.configuration, node)
    settings = [*list_settings(config, node or local_node_name(config.configuration), kind)]
    if output in STRUCTURED:
        click.echo(format_document(settings, output))
        return
    for row in settings:
        line = f"{row.path}: {row.value}"
        click.echo(f"{line:<60}  # {row.origin}" if origin else line)


@config_command.command("schema")
def schema() -> None:
    """Print the JSON Schema of the configuration file, for editors."""
    document = msgspec.json.encode(json_schema(Configuration), order="sorted")
    click.echo(msgspec.json.format(document, indent=2).decode())


def _classify_node(configuration: Configuration, node: str | None) -> NodeKind:
    """Return whether `--node` names a real host or a demo node. The local node is always real."""
    return (
        NodeKind.HOST
        if node is None or node == node_name_for_checks(configuration)
        else node_kind(node)
    )


def format_host_report(
    config: Loaded, sample: HostSample, *, with_formulas: bool = False
) -> Iterator[str]:
    """Yield the local host's effective settings, permitted actions and thresholds."""
    rules = rules_of(config.configuration, sample.observation.node)
    yield ""
    yield f"on this host ({rules.node}): {_summarize_rules(config, rules)}"
    if config.configuration.responders:
        names = ", ".join(entry.name for entry in config.configuration.responders)
        yield f"responders that run before a workload is stopped: {names}"
    for source, reason in sorted(sample.failures.items()):
        yield f"{source} cannot be read: {reason}"
    yield ""
    snapshot = build_snapshot(config.configuration, sample.observation)
    yield from format_permitted_actions(snapshot, config.configuration)
    yield ""
    rows = list(threshold_rows(rules, sample.observation))
    table = [
        (row.name or row.text, row.kind, row.amount, row.capacity, row.left, row.state)
        for row in rows
    ]
    yield from format_table(
        THRESHOLD_COLUMNS, [tuple(cell or EMPTY_CELL for cell in row) for row in table]
    )
    if named := [row for row in rows if row.name and with_formulas]:
        yield ""
        yield "named thresholds:"
    for row in named:
        yield from textwrap.wrap(
            f"  {row.name}: {row.text}", EXPRESSION_WIDTH, subsequent_indent="      "
        )
    if not table:
        yield "no thresholds are active, so pressure is never reported"


def _summarize_rules(config: Loaded, rules: Rules) -> str:
    profile = {row.path: row.value for row in list_settings(config, rules.node)}["profile"]
    return (
        f"profile {profile}, mode {rules.mode}, candidates {rules.candidates}; conditions "
        f"clear {rules.transition_seconds:g} s after their signals recover"
    )


@click.command("node-name")
@config_option
@click.option(
    "--write", "target", type=click.Path(dir_okay=False, path_type=Path), help="File to write."
)
def node_name_command(file: Path | None, target: Path | None) -> None:
    """Print this host's node name, or write it to a file.

    With --write, also creates a persistent ID file beside it that distinguishes hosts with the same
    name. Containers that share these files need no engine socket to find the name.
    """
    name = local_node_name(load_config(file).configuration)
    if target is None:
        click.echo(name)
        return
    identity = target.with_name(SHARED_IDENTITY.name)
    try:
        storage.write_if_changed(target, f"{name}\n".encode(), SHARED_FILE_MODE, durable=True)
        if not identity.exists():
            files.write_atomically(
                identity, f"{uuid4().hex}\n".encode(), SHARED_FILE_MODE, durable=True
            )
    except OSError as error:
        problem = storage.describe_failure(target, error)
        if not (storage.is_disk_error(error) and target.exists()):
            raise HostError(problem) from error
        print_notice(f"warning: keeping the previous node name: {problem}")


@click.group("schema")
def schema_command() -> None:
    """Export the message schemas."""


@schema_command.command("export")
@click.argument("directory", metavar="FOLDER", type=click.Path(file_okay=False, path_type=Path))
def export(directory: Path) -> None:
    """Write a JSON Schema for each message, and the AsyncAPI document, to FOLDER."""
    for path, text in documents():
        target = directory / path
        try:
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text(text, encoding="utf-8")
        except OSError as error:
            raise HostError(f"{target}: cannot be written: {error.strerror}") from error
        click.echo(str(target))
