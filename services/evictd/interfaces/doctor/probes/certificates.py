"""Read the expiry times of the certificates that this host's broker connections use. Blocking."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

from evictd.app.credentials import bridge_settings, broker_address
from evictd.bus.address import Address
from evictd.bus.tls import create_context, read_pem
from evictd.core.errors import EvictdError
from evictd.interfaces.doctor.checks.certificates import CertificateFacts, CertificateRole
from evictd.system.openssl import read_expiry
from evictd_schemas.configuration import Configuration

HANDSHAKE_SECONDS = 3.0


def probe_certificates(configuration: Configuration) -> tuple[CertificateFacts, ...]:
    """Return the certificates that can be read. Other checks report a failed connection."""
    addresses: dict[str, Address] = {}
    with suppress(EvictdError):
        addresses["brokerTls"] = broker_address(configuration)
    if (bridge := bridge_settings(configuration)) is not None:
        addresses["bridge.tls"] = bridge.address
    now = datetime.now(UTC)
    return tuple(
        CertificateFacts(role=role, url=address.url, section=section, expiry=expiry, checked=now)
        for section, address in addresses.items()
        if address.tls
        for role, expiry in _read_expiries(address)
    )


def _read_expiries(address: Address) -> Iterator[tuple[CertificateRole, datetime]]:
    settings = address.tls_settings
    with suppress(EvictdError):
        context = create_context(settings)
        trusted = context.get_ca_certs()
        peer = _fetch_broker_certificate(address, context)
        if peer is not None:
            yield CertificateRole.BROKER, _parse_expiry(peer)
        issuers = [item for item in trusted if peer and item["subject"] == peer["issuer"]]
        # A renewed CA may be listed beside the old one.
        if settings.ca is not None and trusted:
            yield CertificateRole.CA, max(map(_parse_expiry, issuers or trusted))
        if settings.certificate is not None:
            pem = read_pem(settings.certificate, "certificate").decode()
            yield CertificateRole.CLIENT, read_expiry(pem)


def _fetch_broker_certificate(address: Address, context: ssl.SSLContext) -> dict[str, Any] | None:
    with (
        suppress(OSError, ValueError),
        socket.create_connection((address.host, address.port), HANDSHAKE_SECONDS) as plain,
        context.wrap_socket(plain, server_hostname=address.host) as secured,
    ):
        return secured.getpeercert()
    return None


def _parse_expiry(certificate: dict[str, Any]) -> datetime:
    return datetime.fromtimestamp(ssl.cert_time_to_seconds(certificate["notAfter"]), UTC)
