"""Load or generate the gateway's token, and derive sign-in codes from it.

A code is its expiry time and a random part, signed with the token. A command can therefore make one
without asking the gateway, and a browser's history never contains the token.
"""

import hmac
import os
import secrets
import time
from contextlib import suppress
from pathlib import Path

import structlog

from evictd.config.overrides import SECRET_BYTES_MAX
from evictd.config.validation.integrations import TOKEN, TOKEN_RULE
from evictd.core.errors import InputError
from evictd.system import storage
from evictd_schemas.integrations import Gateway

TOKEN_FILE = "gateway-token"  # noqa: S105 - a file name
CODE_SECONDS = 300

log = structlog.get_logger(__name__)


def load_token(settings: Gateway) -> str | None:
    """Return the configured token, or None if none is set. Blocking. Raises `InputError`."""
    if settings.token_file is None:
        return settings.token
    try:
        return _read_token(Path(settings.token_file).expanduser())
    except (OSError, ValueError, RuntimeError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise InputError(
            f"gateway.tokenFile: cannot read {settings.token_file} as user {os.geteuid()}: "
            f"{reason}; name a file that evictd can read, or set gateway.token instead"
        ) from error


def allows_writes(settings: Gateway) -> bool:
    """Return whether the token allows writes to real nodes, which a generated one never does."""
    return settings.allow_writes and (settings.token, settings.token_file) != (None, None)


def read_generated_token(directory: Path) -> str | None:
    """Return the token that a gateway has stored, or None if there is no usable one. Blocking."""
    with suppress(OSError, ValueError):
        return _read_token(storage.locate(directory / TOKEN_FILE))
    return None


def generate_token(directory: Path) -> str:
    """Return a new token, and store it if possible. Blocking."""
    token = secrets.token_hex(24)
    try:
        storage.save(directory / TOKEN_FILE, f"{token}\n".encode(), durable=True)
    except OSError as error:
        log.warning(
            "the gateway's token is only in memory, so `evictd sign-in` cannot use it",
            problem=storage.explain_error(directory / TOKEN_FILE, error),
            remedy="make the state directory writable, or set gateway.token",
        )
    return token


def create_code(token: str) -> str:
    """Return a sign-in code that is valid for `CODE_SECONDS`."""
    return _sign(token, f"{int(time.time()) + CODE_SECONDS}.{secrets.token_hex(8)}")


def is_code_valid(token: str, code: str) -> bool:
    """Return whether a code was made with this token and has not expired. It may have been used."""
    if not (code.isascii() and hmac.compare_digest(code, _sign(token, code.rpartition(".")[0]))):
        return False
    return time.time() < int(code.partition(".")[0])


def _sign(token: str, text: str) -> str:
    signature = hmac.digest(token.encode(), f"sign-in {text}".encode(), "sha256")
    return f"{text}.{signature[:16].hex()}"


def _read_token(path: Path) -> str:
    with path.open(encoding="utf-8-sig") as file:
        token = file.read(SECRET_BYTES_MAX).strip()
    if not TOKEN.fullmatch(token):
        raise ValueError(f"the token in it {TOKEN_RULE}")
    return token
