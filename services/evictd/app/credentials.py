"""Resolve the address and credentials of the external or evictd-managed MQTT broker."""

import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

from evictd.app.single_container import is_single_container
from evictd.bus.address import PORT_MAX, Address, parse_address
from evictd.bus.broker import owned_address
from evictd.bus.broker.acl import OPERATOR, TopicResponder
from evictd.bus.broker.bridge import BridgeSettings
from evictd.bus.tls import create_context
from evictd.client import Cache, connect
from evictd.config import SYSTEM_STATE, default_state_directory, is_owned
from evictd.config.validation.responders import responder_topics
from evictd.core.errors import HostError, InputError, PeerError
from evictd.system.files import try_parse_number
from evictd_schemas.configuration import Configuration
from evictd_schemas.connections import Tls

CLIENTS = ("mosquitto_pub", "mosquitto_sub")
TLS_FLAGS = {"ca": "--cafile", "certificate": "--cert", "key": "--key"}
NO_LOGIN = "\0"
"""Replaces the broker password while the login or TLS files are unusable.

It prevents any connection. No file or variable can set this value.
"""
OPTION_FILE_SIGNATURE = "# written by evictd client-config\n"
"""Starts the option files of every release. The Mosquitto clients ignore it as a comment."""


def is_own_option_file(text: str) -> bool:
    return text.startswith(OPTION_FILE_SIGNATURE)


def worker_address(configuration: Configuration, worker: str) -> Address:
    """Return the configured broker's address, with a worker's credentials if a password is set."""
    address = parse_address(configuration.broker or "")
    if configuration.broker_password == NO_LOGIN:
        return replace(address, refusal="a file with the login or TLS settings is unusable")
    if configuration.broker_tls != Tls():
        create_context(configuration.broker_tls)  # Fails now instead of on every reconnect.
        address = replace(address, tls_settings=configuration.broker_tls)
    if configuration.broker_password is None:
        return address
    user = configuration.broker_user or address.username or worker
    return replace(address, username=user, password=configuration.broker_password)


def operator_address(configuration: Configuration, login: str = OPERATOR) -> Address:
    """Return the managed or external broker's address with the credentials of user `login`."""
    if not is_owned(configuration.broker):
        return worker_address(configuration, login)
    return owned_address(state_directory_of(configuration), login)


def bridge_settings(configuration: Configuration) -> BridgeSettings | None:
    """Return the settings of this node's bridge, or None if it has none."""
    bridge = configuration.bridge
    if not bridge.broker or configuration.node is None:
        return None
    address = parse_address(bridge.broker)
    return BridgeSettings(
        node=configuration.node,
        address=replace(
            address,
            username=bridge.user or address.username,
            password=bridge.password or address.password,
            tls_settings=bridge.tls,
        ),
        responders=[responder.name for responder in configuration.responders],
    )


def topic_responders(configuration: Configuration) -> tuple[TopicResponder, ...]:
    """List the responders that message workloads over MQTT, and so need ACL entries."""
    entries = ((entry.name, responder_topics(entry)) for entry in configuration.responders)
    return tuple(
        TopicResponder(responder=name, exchange=exchange) for name, exchange in entries if exchange
    )


@asynccontextmanager
async def connect_client(
    configuration: Configuration, address: Address, node: str, seconds: float
) -> AsyncIterator[Cache]:
    """Connect to the broker and yield a client that caches its retained messages.

    Raises `PeerError`, with a hint to start evictd if evictd is meant to run the broker.
    """
    async with AsyncExitStack() as stack:
        try:
            cache = await stack.enter_async_context(connect(address, node, seconds=seconds))
        except PeerError as error:
            command = "docker start evictd" if is_single_container() else "evictd up"
            hint = f"; is evictd running on this host? Start it with `{command}`"
            raise PeerError(f"{error}{hint if is_owned(configuration.broker) else ''}") from error
        yield cache


def state_directory_of(configuration: Configuration) -> Path:
    """Return the configured state directory or this user's default. It may not exist yet."""
    configured = configuration.state_directory
    return default_state_directory() if configured is None else Path(configured).expanduser()


def client_options_directory() -> Path:
    """Return the directory of the saved options for mosquitto_pub and mosquitto_sub.

    Those clients read its parent for every broker, so no login may be saved there.
    """
    home = os.environ.get("XDG_CONFIG_HOME")
    return (Path(home) if home else Path.home() / ".config") / "evictd"


def broker_address(configuration: Configuration) -> Address:
    """Return the broker address for CLI commands. Raises `PeerError` if none can be found.

    For the managed broker, falls back to the address saved by `evictd client-config`.
    """
    try:
        return operator_address(configuration)
    except (InputError, HostError) as error:
        if not is_owned(configuration.broker):
            raise
        saved = saved_client_address()
        if saved is not None:
            return saved
        remedy = "" if isinstance(error, HostError) else f": {_connection_remedy()}"
        raise PeerError(f"{error}{remedy}") from error


def _connection_remedy() -> str:
    if os.geteuid() != 0 and SYSTEM_STATE.exists():
        return "evictd runs as root on this host, so try sudo, or specify a broker with --broker"
    return "start `evictd up`, or specify a broker with --broker or EVICTD_BROKER"


def saved_client_address() -> Address | None:
    """Read the broker address saved by `evictd client-config`; None if missing or invalid."""
    try:
        text = (client_options_directory() / CLIENTS[0]).read_text(encoding="utf-8")
    except OSError, UnicodeDecodeError:
        return None
    if not is_own_option_file(text):
        return None
    options = dict(line.partition(" ")[::2] for line in text.splitlines())
    port = try_parse_number(options.get("-p", ""), PORT_MAX)
    if "-h" not in options or not port:
        return None
    return Address(
        host=options["-h"],
        port=port,
        username=options.get("-u"),
        password=options.get("-P"),
        tls="--tls-use-os-certs" in options or "--cafile" in options,
        tls_settings=Tls(**{name: options.get(flag) for name, flag in TLS_FLAGS.items()}),
    )
