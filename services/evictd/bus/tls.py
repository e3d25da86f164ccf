"""Load the TLS settings of a broker connection, and explain why a connection failed. Blocking."""

import os
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile

from evictd.core.errors import InputError
from evictd.core.text.diagnosis import Diagnosis
from evictd_schemas.connections import Tls

PEM_BYTES_MAX = 1 << 20
PROBE_SECONDS = 1.0
_REMEDIES = {
    "mismatch": "use a host name that the broker's certificate lists",
    "alert certificate expired": "renew brokerTls.certificate",
    "has expired": "renew the broker's certificate, or correct this host's clock",
    "not yet valid": "correct this host's clock",
    "verify failed": "set brokerTls.ca to the CA that signed the broker's certificate",
    "certificate required": "set a client certificate in brokerTls.certificate and brokerTls.key",
    "alert": "the broker rejected this client; check brokerTls.certificate",
    "": "check that this port uses TLS, and whether the broker requires a client certificate",
}
"""By a part of OpenSSL's message. The first match applies."""


class _ClosingSocket(ssl.SSLSocket):
    """Closes itself if the handshake fails, because paho leaves it open."""

    def do_handshake(self, block: bool = False) -> None:
        try:
            super().do_handshake(block)
        except OSError:
            self.close()
            raise


def is_pem(value: str) -> bool:
    """Return whether a TLS setting holds PEM text instead of a path."""
    return "-----BEGIN" in value or "\n" in value


def read_pem(value: str, setting: str) -> bytes:
    """Return the PEM text that a setting holds or names. Raises `InputError`."""
    if is_pem(value):
        return value.encode("ascii", errors="ignore")
    try:
        with Path(value).open("rb") as file:
            # OpenSSL rejects a byte order mark, and Python any comment that is not ASCII.
            return file.read(PEM_BYTES_MAX).decode("ascii", errors="ignore").encode()
    except (OSError, ValueError) as error:
        raise InputError(f"{setting} cannot be read: {error}") from error


def create_context(settings: Tls, section: str = "brokerTls") -> ssl.SSLContext:
    """Build a client context. Raises `InputError`, naming the key of `section` that is wrong."""
    if settings.ca is None:
        context = ssl.create_default_context()
    else:
        context = _trust(read_pem(settings.ca, f"{section}.ca"), f"{section}.ca")
    context.sslsocket_class = _ClosingSocket
    # Python sets this flag, which rejects a CA made as mosquitto-tls(7) describes.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if settings.certificate is None or settings.key is None:
        return context
    certificate = read_pem(settings.certificate, f"{section}.certificate")
    _trust(certificate, f"{section}.certificate")
    key = read_pem(settings.key, f"{section}.key")
    if b"ENCRYPTED" in key:
        raise InputError(f"{section}.key has a passphrase; remove it with `openssl pkey`")
    if b"PRIVATE KEY" not in key:
        raise InputError(f"{section}.key is not a private key in PEM format")
    try:
        if is_pem(settings.certificate) or is_pem(settings.key):
            with _open_as_file(certificate + b"\n" + key) as chain:
                context.load_cert_chain(chain)
        else:
            context.load_cert_chain(settings.certificate, settings.key)
    except OSError as error:
        raise InputError(
            f"{section}.key cannot be used with {section}.certificate: {error}"
        ) from error
    return context


@contextmanager
def _open_as_file(content: bytes) -> Iterator[str]:
    """Yield a path with this content, for the ssl module.

    It needs no disk space, unless Python was built without `memfd_create`, as conda-forge's can be.
    """
    if hasattr(os, "memfd_create"):
        with os.fdopen(os.memfd_create("evictd-tls"), "wb", buffering=0) as memory:
            memory.write(content)
            yield f"/proc/self/fd/{memory.fileno()}"
    else:
        with NamedTemporaryFile(buffering=0) as file:
            file.write(content)
            yield file.name


def _trust(certificates: bytes, setting: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        context.load_verify_locations(cadata=certificates.decode())
    except (ssl.SSLError, ValueError) as error:
        raise InputError(f"{setting} is not a certificate in PEM format") from error
    return context


def _explain_failure(error: OSError) -> Diagnosis:
    """Describe a failed TLS handshake and its remedy."""
    reason = str(error).rpartition("] ")[2].partition(" (_ssl")[0]
    remedy = next(text for part, text in _REMEDIES.items() if part in reason)
    return Diagnosis(f"TLS failed: {reason}", remedy)


def find_handshake_problem(host: str, port: int, context: ssl.SSLContext) -> Diagnosis | None:
    """Try a handshake and explain its failure. None if it succeeds or the broker is unreachable.

    Under TLS 1.3, a rejected client certificate surfaces only on the first read. An MQTT client
    writes first, and then sees nothing but a closed connection.
    """
    try:
        with (
            socket.create_connection((host, port), PROBE_SECONDS) as plain,
            context.wrap_socket(plain, server_hostname=host) as secured,
        ):
            secured.recv(1)
    except (ssl.SSLError, ConnectionResetError) as error:
        return _explain_failure(error)
    except OSError:
        return None
    return None
