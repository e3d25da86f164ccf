"""Decide which clients may use the gateway.

Every route but the health checks and the dashboard's files needs the token, or a browser's session
(see `sessions.py`). The `Host` check stops DNS rebinding, and the `Origin` check stops requests
from other sites that are open in the operator's browser.
"""

import hmac
import re
import socket
from dataclasses import dataclass, field
from http import HTTPStatus
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path

from aiohttp import web

from evictd.app.gateway_token import generate_token, is_code_valid, load_token, read_generated_token
from evictd.interfaces.gateway.routing import Access, ApiError
from evictd.interfaces.gateway.sessions import SESSIONS_FILE, Sessions
from evictd_schemas.integrations import Gateway

HOST_HEADER = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9_.-]+))(?::[0-9]{1,5})?")
ORIGIN_HEADERS = ("Origin", "X-Dashboard-Origin")
"""Browsers omit `Origin` from most reads, so the dashboard sends its origin in a second header.

A proxy that rewrites `Host` is then detected on the first read, and not only on a write.
"""
SERVICE_NAMES = ("gateway", "evictd")
"""The names under which other containers reach the gateway in the shipped Compose files."""
WRONG_TOKEN = (
    "missing or wrong token; send the header `Authorization: Bearer TOKEN`, "  # noqa: S105
    "with the output of `evictd sign-in --token`"
)
WRONG_LOGIN = "wrong token, or a used or expired sign-in link; run `evictd sign-in` for a new link"


@dataclass(frozen=True, kw_only=True)
class AccessPolicy:
    """The checks on every request."""

    token: str = field(repr=False)
    host_names: frozenset[str]
    sessions: Sessions

    def check(self, request: web.Request, access: Access) -> None:
        """Raise `ApiError` unless the request has the given access."""
        if access is Access.STATIC:
            return
        authority = request.headers.get("Host", "").lower()
        match = HOST_HEADER.fullmatch(authority)
        host = (match[1] or match[2]).removesuffix(".") if match else ""
        if host not in self.host_names and _parse_ip(host) is None:
            message = f"the host {authority!r} is not allowed; add its name to gateway.allowedHosts"
            raise ApiError(HTTPStatus.FORBIDDEN, message, "Host")
        allowed = (f"http://{authority}", f"https://{authority}")
        for origin in map(request.headers.get, ORIGIN_HEADERS):
            if origin is not None and origin.lower() not in allowed:
                message = (
                    f"cross-origin requests are not allowed: the page is at {origin!r}, but the "
                    f"Host header is {authority!r}; a proxy must preserve the Host header"
                )
                raise ApiError(HTTPStatus.FORBIDDEN, message, "Origin")

        if access is Access.PUBLIC or self._has_token(request):
            return
        # Without the token, a login needs an unused sign-in code, and any other route a session.
        if access is Access.LOGIN:
            code = _get_bearer(request)
            if not (is_code_valid(self.token, code) and self.sessions.use_code(code)):
                raise _build_refusal(WRONG_LOGIN)
        elif not self.sessions.is_signed_in(request):
            raise _build_refusal(WRONG_TOKEN)
        elif request.method not in ("GET", "HEAD"):
            self.sessions.check_csrf_token(request)

    def _has_token(self, request: web.Request) -> bool:
        presented = _get_bearer(request)
        return presented.isascii() and hmac.compare_digest(presented, self.token)


def load_policy(settings: Gateway, node: str, directory: Path) -> AccessPolicy:
    """Build the policy from the state `directory`. Blocking. Raises `InputError`."""
    token = load_token(settings) or read_generated_token(directory) or generate_token(directory)
    services = SERVICE_NAMES if settings.published else ()
    names = ("localhost", node, socket.gethostname(), *services, *settings.allowed_hosts)
    return AccessPolicy(
        token=token,
        sessions=Sessions(token, directory / SESSIONS_FILE),
        host_names=frozenset(name.lower().removesuffix(".") for name in names),
    )


def _get_bearer(request: web.Request) -> str:
    scheme, _, token = request.headers.get("Authorization", "").partition(" ")
    return token.strip() if scheme.lower() == "bearer" else ""


def _build_refusal(message: str) -> ApiError:
    return ApiError(HTTPStatus.UNAUTHORIZED, message, "Authorization", code="WrongToken")


def _parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(text)
    except ValueError:
        return None
