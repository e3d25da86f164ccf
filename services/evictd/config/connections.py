"""Validate the `brokerTls` and `bridge` sections, and resolve their paths."""

from collections.abc import Iterator
from pathlib import Path

from evictd.bus.tls import is_pem
from evictd.config.errors import KeyPath, Note
from evictd.core.structs import asdict, replace
from evictd_schemas.configuration import Configuration
from evictd_schemas.connections import Bridge, Tls


def validate_connections(configuration: Configuration) -> Iterator[Note]:
    """Yield the sections' errors, except for URLs. Files are read only when they are used."""
    bridge = configuration.bridge
    yield from _validate_tls(("brokerTls",), configuration.broker_tls, configuration.broker)
    yield from _validate_tls(("bridge", "tls"), bridge.tls, bridge.broker)
    if bridge != Bridge() and not bridge.broker:
        yield ("bridge",), "needs `broker`, the central broker's URL"
    if bridge.broker and configuration.node is None:
        yield ("bridge",), "needs the top-level key `node`, this node's name in the fleet"


def _validate_tls(path: KeyPath, settings: Tls, url: str | None) -> Iterator[Note]:
    if settings != Tls() and not (url or "").lower().startswith("mqtts://"):
        yield path, "needs a broker URL that starts with mqtts://"
    if (settings.certificate is None) != (settings.key is None):
        yield path, "needs both `certificate` and `key`, or neither"


def resolve_tls_paths(configuration: Configuration, directory: Path) -> Configuration:
    """Interpret relative certificate and key paths from `directory`."""

    def resolve(settings: Tls) -> Tls:
        paths = {
            name: str(directory / value)
            for name, value in asdict(settings).items()
            if value and not is_pem(value)
        }
        return replace(settings, **paths) if paths else settings

    bridge = configuration.bridge
    return replace(
        configuration,
        broker_tls=resolve(configuration.broker_tls),
        bridge=replace(bridge, tls=resolve(bridge.tls)) if bridge.broker else bridge,
    )
