"""Decide which clients may read and write.

Reads need no token only if the gateway is confined to the host's loopback and the request came
directly from that host. The `Host` check stops DNS rebinding, and the `Origin` check stops requests
from other sites that are open in the operator's browser. A browser may present a session (see
`sessions.py`) instead of the token.
"""

import hmac
import re
import socket
import sys
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path

from aiohttp import web

from evictd.app.gateway_token import load_token
from evictd.config.listen_address import parse_listen_address
from evictd.core.network.hosts import is_loopback_host
from evictd.gateway.routing import Access, ApiError
from evictd.gateway.sessions import Sessions
from evictd_schemas.integrations import Gateway

HOST_HEADER = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9_.-]+))(?::[0-9]{1,5})?")
PROXY_HEADERS = ("Forwarded", "X-Forwarded-For", "X-Real-IP")
ORIGIN_HEADERS = ("Origin", "X-Dashboard-Origin")
"""Browsers omit `Origin` from most reads, so the dashboard names its own to detect a bad proxy."""
SERVICE_NAMES = ("gateway", "evictd")
"""The names under which other containers reach the gateway in the shipped Compose files."""
ROUTE_TABLE = Path("/proc/net/route")


@dataclass(frozen=True, kw_only=True)
class AccessPolicy:
    """The checks on every request.

    In a container, connections from the host's loopback arrive from one of `host_addresses`.
    """

    token: str | None = field(repr=False)
    trusts_host: bool
    host_names: frozenset[str]
    host_addresses: frozenset[str]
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
        if access is Access.WRITE or (access is Access.READ and not self._is_local(request, host)):
            if self._has_token(request) or not self.sessions.is_signed_in(request):
                self.check_token(request)
            elif request.method not in ("GET", "HEAD"):
                self.sessions.check_csrf_token(request)

    def _is_local(self, request: web.Request, host: str) -> bool:
        if not self.trusts_host or any(name in request.headers for name in PROXY_HEADERS):
            return False
        peer = request.remote or ""
        # Rootless Podman forwards a published port from the container's own address.
        own_address = request.get_extra_info("sockname", (None,))[0]
        is_from_host = is_loopback_host(peer) or peer == own_address or peer in self.host_addresses
        return is_from_host and is_loopback_host(host)

    def check_token(self, request: web.Request) -> None:
        """Raise `ApiError` unless the request has the token itself."""
        if self.token is None:
            message = "this request needs a token, but none is configured; set gateway.token"
            raise ApiError(HTTPStatus.UNAUTHORIZED, message, "Authorization")
        if not self._has_token(request):
            message = "missing or wrong token; send the header `Authorization: Bearer TOKEN`"
            raise ApiError(HTTPStatus.UNAUTHORIZED, message, "Authorization", code="WrongToken")

    def _has_token(self, request: web.Request) -> bool:
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        return (
            self.token is not None
            and scheme.lower() == "bearer"
            and token.isascii()
            and hmac.compare_digest(token.strip(), self.token)
        )


def load_policy(settings: Gateway, node: str, sessions_file: Path | None = None) -> AccessPolicy:
    """Build the policy. Blocking. Raises `InputError` if a required token is missing."""
    token = load_token(settings)
    address = parse_listen_address(settings.published or settings.listen)
    services = SERVICE_NAMES if settings.published else ()
    names = ("localhost", node, socket.gethostname(), *services, *settings.allowed_hosts)
    return AccessPolicy(
        token=token,
        trusts_host=address.ip.is_loopback and not settings.require_token,
        sessions=Sessions(token, sessions_file),
        host_names=frozenset(name.lower().removesuffix(".") for name in names),
        host_addresses=_read_routers() if settings.published else frozenset(),
    )


def _read_routers() -> frozenset[str]:
    """Return the next hops of the default routes, which on a bridge network are the host."""
    with suppress(OSError):
        rows = (line.split() for line in ROUTE_TABLE.read_text().splitlines())
        hops = (int(row[2], 16) for row in rows if row[1] == "00000000")
        return frozenset(socket.inet_ntoa(hop.to_bytes(4, sys.byteorder)) for hop in hops)
    return frozenset()


def _parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(text)
    except ValueError:
        return None
