"""`evictd notify test` and `evictd home-assistant remove`."""

import sys
from pathlib import Path

import click

from evictd.app.host_discovery import local_node_name
from evictd.core.errors import HostError, InputError, NotFoundError, PeerError
from evictd.core.text.redaction import redact
from evictd.interfaces.cli.config_loading import load_active_config
from evictd.interfaces.cli.connection import run_async
from evictd.interfaces.cli.options import active_config_option
from evictd.interfaces.gateway.home_assistant.connection import remove_devices
from evictd.interfaces.gateway.notifications import apprise_process
from evictd.system import apprise_installation


@click.group("notify")
def notify_command() -> None:
    """Test the notification URLs."""


@notify_command.command("test")
@active_config_option
def send_test_command(file: Path | None) -> None:
    """Send a test message to each URL in `notifications.urls`. Exits with 5 if any fails."""
    configuration = load_active_config(file, None)
    if not configuration.notifications.urls:
        raise InputError("notifications.urls is empty; add a URL such as ntfys://HOST/TOPIC")
    if not apprise_installation.is_installed():
        raise HostError(apprise_installation.NOT_INSTALLED)
    title, has_failed = f"evictd on {local_node_name(configuration)}: test", False
    for index, url in enumerate(configuration.notifications.urls):
        problem = run_async(apprise_process.deliver(url, title, "Notifications work.", "info"))
        result = "sent" if problem is None else f"failed: {redact(problem)}"
        click.echo(f"{apprise_process.describe_target(index, url)}: {result}")
        has_failed |= problem is not None
    if has_failed:
        sys.exit(PeerError.exit_code)


@click.group("home-assistant")
def home_assistant_command() -> None:
    """Manage evictd's devices in Home Assistant."""


@home_assistant_command.command("remove")
@click.argument("node", required=False)
@active_config_option
def remove_command(node: str | None, file: Path | None) -> None:
    """Remove NODE's device, or all devices that this host's gateway has published.

    Stop the gateway first unless the node no longer exists, or it publishes the devices again.
    """
    configuration = load_active_config(file, None)
    gateway = local_node_name(configuration)
    removed = run_async(remove_devices(configuration.home_assistant, gateway, node))
    if node is not None and not removed:
        raise NotFoundError(f"the gateway on {gateway} has published no device for {node!r}")
    for name in removed:
        click.echo(f"removed {name}")
    if not removed:
        click.echo(f"the gateway on {gateway} has published no devices")
