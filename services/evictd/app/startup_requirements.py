"""Find what would keep a worker from starting on this host, although its settings are valid.

Each check calls the code that the worker itself runs, but as the current user. A taken port is left
to the gateway to report, because a running evictd occupies it too. All functions block.
"""

import errno
import socket
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from evictd.app.credentials import bridge_settings
from evictd.app.gateway_token import load_token
from evictd.bus.tls import create_context
from evictd.config import ConfigProblem, Loaded
from evictd.config.errors import KeyPath, Note, nearest_location
from evictd.config.listen_address import parse_listen_address
from evictd.config.validation.settings import DEFAULTS_LOCATION
from evictd.core.errors import InputError
from evictd.system import apprise_installation
from evictd_schemas.configuration import Configuration
from evictd_schemas.connections import Tls


def find_startup_problems(loaded: Loaded) -> tuple[ConfigProblem, ...]:
    """Return each problem with the location of its setting."""
    configuration = loaded.configuration
    notes = (*_check_connections(configuration), *check_gateway(configuration))
    return tuple(
        # The texts start with their key.
        ConfigProblem(
            location=nearest_location(loaded.locations, path) or DEFAULTS_LOCATION,
            path=(),
            text=text,
        )
        for path, text in notes
    )


def check_gateway(configuration: Configuration) -> Iterator[Note]:
    """Yield what an enabled gateway lacks."""
    settings = configuration.gateway
    if not settings.enabled:
        return
    yield from _attempt(("gateway", "tokenFile"), partial(load_token, settings))
    yield from _attempt(("gateway", "listen"), partial(_check_address, settings.listen))
    if configuration.notifications.urls and not apprise_installation.is_installed():
        yield ("notifications", "urls"), f"notifications.urls: {apprise_installation.NOT_INSTALLED}"


def _check_connections(configuration: Configuration) -> Iterator[Note]:
    if configuration.broker_tls != Tls():
        yield from _attempt(("brokerTls",), partial(create_context, configuration.broker_tls))
    if (bridge := bridge_settings(configuration)) is not None:
        yield from _attempt(("bridge",), partial(bridge.render, Path()))


def _check_address(listen: str) -> None:
    """Bind a free port without listening on it, to learn whether this host has the address."""
    ip = parse_listen_address(listen).ip
    try:
        with socket.socket(socket.AF_INET6 if ip.version == 6 else socket.AF_INET) as probe:
            probe.bind((str(ip), 0))
    except OSError as error:
        if error.errno in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
            raise InputError(
                f"gateway.listen: {ip} is not an address of this host; use one that is, or 0.0.0.0"
            ) from error


def _attempt(path: KeyPath, check: Callable[[], object]) -> Iterator[Note]:
    try:
        check()
    except InputError as error:
        yield path, str(error)
