"""Create and renew a private certificate authority and a broker certificate with `openssl`."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path
from tempfile import TemporaryDirectory

from evictd.core.errors import InputError
from evictd.system.openssl import run_openssl

VALID_DAYS = 3650
CONFIGURATION = """\
[req]
distinguished_name = subject
[subject]
[authority]
basicConstraints = critical, CA:TRUE, pathlen:0
keyUsage = critical, keyCertSign, cRLSign
subjectKeyIdentifier = hash
[server]
basicConstraints = critical, CA:FALSE
keyUsage = critical, digitalSignature
extendedKeyUsage = serverAuth
authorityKeyIdentifier = keyid
subjectAltName = {name}
"""
_NEW_KEY = "genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out"
_SIGN_AUTHORITY = (
    "req -config openssl.cnf -new -key ca.key -out ca.crt -subj /CN=evictd-fleet-ca"
    " -x509 -extensions authority -days"
)
_REQUEST_SERVER = (
    "req -config openssl.cnf -new -key server.key -out server.csr -subj /CN=evictd-broker"
)
_SIGN_SERVER = (
    "x509 -req -in server.csr -out server.crt -CA ca.crt -CAkey ca.key -CAcreateserial"
    " -extfile openssl.cnf -extensions server -days"
)
_FILES = ("ca.crt", "ca.key", "server.crt", "server.key")


def create_certificates(host: str) -> dict[str, str]:
    """Return `ca.crt`, `ca.key`, `server.crt` and `server.key` for a valid host name or address."""
    with _create_workspace(host, {}) as directory:
        for command in (
            f"{_NEW_KEY} ca.key",
            f"{_NEW_KEY} server.key",
            f"{_SIGN_AUTHORITY} {VALID_DAYS}",
            _REQUEST_SERVER,
            f"{_SIGN_SERVER} {VALID_DAYS}",
        ):
            run_openssl(command, directory)
        return {file: (directory / file).read_text() for file in _FILES}


def renew_certificates(
    host: str, files: Mapping[str, str], days: int, *, include_ca: bool
) -> dict[str, str]:
    """Given `ca.crt`, `ca.key` and `server.key`, return all four files with new certificates.

    The keys and subjects stay, so either CA certificate verifies either broker certificate.
    """
    with _create_workspace(host, files) as directory:
        public_key = run_openssl("pkey -in ca.key -passin pass: -pubout", directory)
        if public_key != run_openssl("x509 -in ca.crt -noout -pubkey", directory):
            raise InputError(
                "the CA key does not belong to ca.crt; give the right one with --ca-key"
            )
        if include_ca:
            run_openssl(f"{_SIGN_AUTHORITY} {days}", directory)
        run_openssl(_REQUEST_SERVER, directory)
        run_openssl(f"{_SIGN_SERVER} {days}", directory)
        return {file: (directory / file).read_text() for file in _FILES}


@contextmanager
def _create_workspace(host: str, files: Mapping[str, str]) -> Iterator[Path]:
    try:
        name = f"IP:{ip_address(host)}"
    except ValueError:
        name = f"DNS:{host}"
    with TemporaryDirectory() as directory:
        for file, text in {**files, "openssl.cnf": CONFIGURATION.format(name=name)}.items():
            Path(directory, file).write_text(text)
        yield Path(directory)
