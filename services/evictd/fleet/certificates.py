"""Create a private certificate authority and a broker certificate with the `openssl` program."""

import subprocess
from ipaddress import ip_address
from pathlib import Path
from tempfile import TemporaryDirectory

from evictd.core.errors import HostError

VALID_DAYS = 3650
TIMEOUT_SECONDS = 60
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
_NEW_KEY = "req -config openssl.cnf -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
_COMMANDS = (
    (
        f"{_NEW_KEY} -keyout ca.key -out ca.crt -subj /CN=evictd-fleet-ca"
        f" -x509 -extensions authority -days {VALID_DAYS}"
    ),
    f"{_NEW_KEY} -keyout server.key -out server.csr -subj /CN=evictd-broker",
    (
        "x509 -req -in server.csr -out server.crt -CA ca.crt -CAkey ca.key -CAcreateserial"
        f" -extfile openssl.cnf -extensions server -days {VALID_DAYS}"
    ),
)


def create_certificates(host: str) -> dict[str, str]:
    """Return `ca.crt`, `ca.key`, `server.crt` and `server.key` for a valid host name or address."""
    try:
        name = f"IP:{ip_address(host)}"
    except ValueError:
        name = f"DNS:{host}"
    with TemporaryDirectory() as directory:
        Path(directory, "openssl.cnf").write_text(CONFIGURATION.format(name=name))
        try:
            for command in _COMMANDS:
                subprocess.run(  # noqa: S603 - constant arguments
                    ["openssl", *command.split()],  # noqa: S607 - found on PATH
                    cwd=directory,
                    check=True,
                    capture_output=True,
                    text=True,
                    timeout=TIMEOUT_SECONDS,
                )
        except FileNotFoundError as error:
            raise HostError("cannot create certificates: install the package openssl") from error
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            raise HostError(f"openssl failed: {error.stderr or error!s}") from error
        files = ("ca.crt", "ca.key", "server.crt", "server.key")
        return {file: Path(directory, file).read_text() for file in files}
