"""`evictd fleet`: set up a central broker and manage the logins of its nodes and clients."""

import shlex
from pathlib import Path

import click

from evictd.app.credentials import bridge_settings
from evictd.bus.address import PORT_MAX, PORTS
from evictd.core.protocol.constants import CLI_PARTICIPANT
from evictd.interfaces.cli.client_config import write_private_file
from evictd.interfaces.cli.config_loading import load_config
from evictd.interfaces.cli.connection import utc_now
from evictd.interfaces.cli.options import config_option
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.cli.parameter_types import Choice
from evictd.interfaces.fleet.certificates import VALID_DAYS
from evictd.interfaces.fleet.directory import FleetDirectory
from evictd.interfaces.fleet.logins import Login, LoginRole
from evictd.interfaces.views.text.formatting import EMPTY_CELL, STRUCTURED, Output, format_table

_DIRECTORY = click.Path(file_okay=False, path_type=Path)
_directory_argument = click.argument("directory", metavar="DIR", type=_DIRECTORY)


@click.group("fleet")
def fleet_command() -> None:
    """Set up a central broker for several nodes."""


@fleet_command.command("init")
@_directory_argument
@click.option("--host", required=True, help="DNS name or IP address at which nodes reach it.")
@click.option(
    "--port", type=click.IntRange(1, PORT_MAX), default=PORTS["mqtts"], help="Default: 8883."
)
def init(directory: Path, host: str, port: int) -> None:
    """Write a central broker's configuration and the operator's login."""
    fleet = FleetDirectory(directory)
    click.echo(f"{fleet.configuration}\n{fleet.create(host, port)}")
    print_notice(f"start the broker: mosquitto -c {shlex.quote(str(fleet.configuration))}")
    print_notice(f"add each node: evictd fleet add-node {shlex.quote(str(directory))} NAME")


@fleet_command.command("add-node")
@_directory_argument
@click.argument("name")
def add_node(directory: Path, name: str) -> None:
    """Write a node's credentials and bridge settings."""
    fleet = FleetDirectory(directory)
    click.echo(fleet.add(Login(name=name, role=LoginRole.NODE)))
    _reload(fleet)
    print_notice(f"copy the file to {name} and run: evictd up --config evictd.yaml")
    print_notice(
        "if the node already has a file with other settings, add `node` and `bridge` to it"
    )


@fleet_command.command("add-login")
@_directory_argument
@click.argument("name")
@click.option(
    "--role",
    type=Choice([role.value for role in LoginRole if role is not LoginRole.NODE]),
    default=LoginRole.VIEWER.value,
    help="What the login may do. Default: viewer (read-only).",
)
@click.option(
    "--as",
    "participant",
    metavar="DOMAIN/KEY",
    help=f"Name to request or respond under. Default for a requester: {CLI_PARTICIPANT}.",
)
def add_login(directory: Path, name: str, role: str, participant: str | None) -> None:
    """Write the credentials of a person or program."""
    if participant is None:
        participant = CLI_PARTICIPANT if role == LoginRole.REQUESTER else ""
    fleet = FleetDirectory(directory)
    click.echo(fleet.add(Login(name=name, role=LoginRole(role), participant=participant)))
    _reload(fleet)


@fleet_command.command("revoke")
@_directory_argument
@click.argument("name")
def revoke(directory: Path, name: str) -> None:
    """Revoke a node or login, and disconnect it."""
    fleet = FleetDirectory(directory)
    fleet.revoke(name)
    click.echo(f"{name} is revoked")
    _reload(fleet)


@fleet_command.command("list")
@_directory_argument
@output_option(Output.TABLE, *STRUCTURED)
def list_logins(directory: Path, output: str) -> None:
    """List the nodes and logins."""
    fleet = FleetDirectory(directory)
    logins = fleet.list_logins()
    rows = [(item.name, item.role, item.user, item.participant or EMPTY_CELL) for item in logins]
    print_result(output, {"items": logins}, *format_table(("NAME", "ROLE", "USER", "AS"), rows))
    _warn_about_certificates(fleet)


@fleet_command.command("renew")
@_directory_argument
@click.option("--ca", "include_ca", is_flag=True, help="Also renew the CA certificate.")
@click.option(
    "--ca-key",
    type=click.Path(dir_okay=False, path_type=Path),
    help="The CA's private key. Default: DIR/ca.key.",
)
@click.option(
    "--days",
    type=click.IntRange(1, VALID_DAYS),
    default=VALID_DAYS,
    help="Validity. Default: 3650.",
)
def renew(directory: Path, ca_key: Path | None, days: int, *, include_ca: bool) -> None:
    """Issue a new broker certificate, and print the files that changed."""
    fleet = FleetDirectory(directory)
    for file in fleet.renew(days, ca_key, include_ca=include_ca):
        click.echo(file)
    _reload(fleet)
    if include_ca:
        print_notice(
            "before the old CA certificate expires, put ca.crt in bridge.tls.ca on every node "
            "and in brokerTls.ca on every client, and restart them"
        )


@fleet_command.command("bridge-config")
@_directory_argument
@config_option
@click.option("--mounted-at", type=_DIRECTORY, help="Path at which Mosquitto sees the directory.")
def bridge_config(directory: Path, file: Path | None, mounted_at: Path | None) -> None:
    """Write a node's bridge for a Mosquitto that you run yourself."""
    settings = bridge_settings(load_config(file).configuration)
    if settings is None:
        print_notice("the configuration has no bridge; nothing was written")
        return
    for name, content in settings.render(mounted_at or directory.resolve()).items():
        write_private_file(directory / name, content.decode())
        click.echo(directory / name)


def _reload(fleet: FleetDirectory) -> None:
    if fleet.reload_broker():
        print_notice("signaled the central broker to reload its logins and certificate")
    else:
        print_notice("the change applies when the central broker starts or receives SIGHUP")
    _warn_about_certificates(fleet)


def _warn_about_certificates(fleet: FleetDirectory) -> None:
    for warning in fleet.describe_expiring_certificates(utc_now()):
        print_notice(f"warning: {warning}")
