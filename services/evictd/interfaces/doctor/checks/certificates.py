"""Check when the certificates of a TLS connection expire."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from enum import StrEnum

from msgspec import Struct

from evictd.core.network.certificate_expiry import describe_expiry
from evictd.interfaces.doctor.checks.findings import Finding, note, problem


class CertificateRole(StrEnum):
    """A certificate's part in a connection."""

    BROKER = "broker"
    CA = "CA"
    CLIENT = "client"


class CertificateFacts(Struct, frozen=True, kw_only=True):
    """A certificate of the connection to `url`, whose TLS settings are under the key `section`."""

    role: CertificateRole
    url: str
    section: str
    expiry: datetime
    checked: datetime


_REMEDIES = {
    CertificateRole.BROKER: "renew it; in a fleet, run `evictd fleet renew DIR` at the center",
    CertificateRole.CA: (
        "put the renewed certificate in {section}.ca and restart evictd; in a fleet, "
        "`evictd fleet renew DIR --ca` at the center issues it"
    ),
    CertificateRole.CLIENT: "renew {section}.certificate and restart evictd",
}


def check_certificates(certificates: Sequence[CertificateFacts]) -> Iterator[Finding]:
    """Report each certificate that has expired or soon will."""
    for item in certificates:
        name = f"the {item.role} certificate for {item.url}"
        if text := describe_expiry(name, item.expiry, item.checked):
            yield (problem if item.expiry <= item.checked else note)(
                "certificate",
                text,
                means="no new connection to that broker succeeds after this date",
                remedy=_REMEDIES[item.role].format(section=item.section),
            )
