"""The `brokerTls` and `bridge` sections of the configuration file."""

from evictd_schemas.section import Section


class Tls(Section, frozen=True, kw_only=True):
    """TLS settings. Each is PEM text or a PEM file's path, relative to the configuration file."""

    ca: str | None = None
    """The certificate authorities that may sign the broker's certificate. Default: the system's."""
    certificate: str | None = None
    """The client certificate, followed by any intermediate certificates. Default: none."""
    key: str | None = None
    """The client certificate's private key, without a passphrase. Default: none."""


class Bridge(Section, frozen=True, kw_only=True):
    """Connects this node's own broker to a central broker."""

    broker: str | None = None
    """The central broker's URL, such as `mqtts://hub.lan:8883`. Default: none, so no bridge."""
    user: str | None = None
    """The user name on the central broker. Default: the one in the URL."""
    password: str | None = None
    """The password on the central broker. Default: the one in the URL."""
    tls: Tls = Tls()
    """TLS settings for the central broker. Default: the system's certificate authorities."""
