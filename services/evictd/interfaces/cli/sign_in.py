"""`evictd sign-in`: a link that opens the dashboard."""

from pathlib import Path

import click

from evictd.app import gateway_token
from evictd.app.credentials import state_directory_of
from evictd.config import ConfigurationError
from evictd.config.listen_address import format_url, parse_listen_address
from evictd.core.errors import HostError, InputError
from evictd.interfaces.cli.config_loading import load_client_config, load_startup_config
from evictd.interfaces.cli.options import active_config_option
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.views.reports.history import find_journal
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import Role


@click.command("sign-in")
@active_config_option
@click.option("--token", "prints_token", is_flag=True, help="Print the token, for API clients.")
def sign_in_command(*, file: Path | None, prints_token: bool) -> None:
    """Print a link that signs a browser in to the dashboard.

    The link works once, within 5 minutes. Behind a tunnel or a proxy, replace its address.
    """
    try:
        configuration = load_client_config(file, None)
    except ConfigurationError:  # The gateway may run with the valid sections, to show the error.
        configuration = load_startup_config(file, only_reports=True)[0].configuration
    settings = configuration.gateway
    token = find_token(configuration)
    if prints_token:
        click.echo(token)
        return

    address = parse_listen_address(settings.published or settings.listen)
    click.echo(f"{format_url(address)}#code={gateway_token.create_code(token)}")
    if not address.port:
        print_notice("Replace the port with the one that `docker compose ps` or the log shows.")


def find_token(configuration: Configuration) -> str:
    """Return the configured token, or else the one that the gateway has generated."""
    if not configuration.gateway.enabled:
        raise InputError("there is no dashboard, because gateway.enabled is false")

    directory = find_journal(state_directory_of(configuration), Role.GATEWAY).parent
    configured = gateway_token.load_token(configuration.gateway)
    if token := configured or gateway_token.read_generated_token(directory):
        return token
    raise HostError(
        f"cannot read the gateway's token in {directory}; start evictd, and run this command as "
        "its user or with sudo, or else set gateway.token"
    )
