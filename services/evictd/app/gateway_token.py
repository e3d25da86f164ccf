"""Load the gateway's token, for the gateway and for the checks that predict its start."""

import os
from pathlib import Path

from evictd.config.listen_address import parse_listen_address
from evictd.config.overrides import SECRET_BYTES_MAX
from evictd.config.validation.integrations import TOKEN, TOKEN_RULE
from evictd.core.errors import InputError
from evictd_schemas.integrations import Gateway


def load_token(settings: Gateway) -> str | None:
    """Return the token, or None if none is set or needed. Blocking. Raises `InputError`."""
    token = settings.token if settings.token_file is None else _read_token(settings.token_file)
    address = parse_listen_address(settings.published or settings.listen)
    if token is None and not address.ip.is_loopback:
        raise InputError(
            f"gateway: {address} is reachable from other hosts, which requires a token; "
            "set gateway.token or gateway.tokenFile"
        )
    if token is None and settings.require_token:
        raise InputError("gateway.requireToken: no token is set; set gateway.token or tokenFile")
    return token


def _read_token(name: str) -> str:
    try:
        with Path(name).expanduser().open(encoding="utf-8-sig") as file:
            token = file.read(SECRET_BYTES_MAX).strip()
    except (OSError, ValueError, RuntimeError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise InputError(
            f"gateway.tokenFile: cannot read {name} as user {os.geteuid()}: {reason}; "
            "name a file that evictd can read, or set gateway.token instead"
        ) from error
    if not TOKEN.fullmatch(token):
        raise InputError(f"gateway.tokenFile: the token in {name} {TOKEN_RULE}")
    return token
