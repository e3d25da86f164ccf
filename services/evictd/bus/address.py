"""Parse MQTT broker URLs."""

from dataclasses import dataclass, field
from urllib.parse import unquote, urlsplit

from evictd.core.errors import InputError
from evictd.core.network.hosts import is_loopback_host
from evictd.core.text.redaction import ambiguous_login_problem, redact_url
from evictd_schemas.connections import Tls

PORTS = {"mqtt": 1883, "mqtts": 8883}
PORT_MAX = 65_535


@dataclass(frozen=True, kw_only=True)
class Address:
    """A broker's address and credentials. `tls_settings` apply if `tls` is true."""

    host: str
    port: int = PORTS["mqtt"]
    username: str | None = None
    password: str | None = field(default=None, repr=False)
    tls: bool = False
    tls_settings: Tls = field(default_factory=Tls, repr=False)
    refusal: str = ""
    """If set, why no connection may be attempted."""

    @property
    def url(self) -> str:
        """The broker URL without credentials, safe to display."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{'mqtts' if self.tls else 'mqtt'}://{host}:{self.port}"

    @property
    def loopback(self) -> bool:
        """Whether the broker's host is a loopback address."""
        return is_loopback_host(self.host)


def parse_address(url: str) -> Address:
    """Parse `mqtt://user:password@host:port` (`mqtts://` for TLS). Raises `InputError`."""
    redacted = redact_url(url)
    if (problem := ambiguous_login_problem(url)) is not None:
        raise InputError(f"{redacted!r} {problem}")
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:  # the parser's message may quote the password
        raise InputError(f"{redacted!r} has an invalid host or port") from None
    if parts.scheme not in PORTS:
        raise InputError(
            f"{redacted!r} is not a broker URL: it must start with mqtt:// or mqtts://"
        )
    if not parts.hostname:
        raise InputError(f"{redacted!r} has no host")
    return Address(
        host=parts.hostname,
        port=port or PORTS[parts.scheme],
        username=None if parts.username is None else unquote(parts.username),
        password=None if parts.password is None else unquote(parts.password),
        tls=parts.scheme == "mqtts",
    )
