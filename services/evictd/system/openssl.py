"""Run the `openssl` program. Blocking."""

import ssl
import subprocess
from datetime import UTC, datetime
from pathlib import Path

from evictd.core.errors import HostError

TIMEOUT_SECONDS = 60


def read_expiry(pem: str) -> datetime:
    """Return when the first certificate in PEM text expires. Raises `HostError`."""
    text = run_openssl("x509 -noout -enddate", None, pem).strip().removeprefix("notAfter=")
    return datetime.fromtimestamp(ssl.cert_time_to_seconds(text), UTC)


def run_openssl(command: str, directory: Path | None, text: str = "") -> str:
    """Run a command with `text` as its input, and return its output. Raises `HostError`."""
    try:
        return subprocess.run(  # noqa: S603 - constant arguments and a number
            ["openssl", *command.split()],  # noqa: S607 - found on PATH
            cwd=directory,
            input=text,
            check=True,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        ).stdout
    except FileNotFoundError as error:
        raise HostError("cannot handle certificates: install the package openssl") from error
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        raise HostError(f"openssl failed: {error.stderr or error!s}") from error
