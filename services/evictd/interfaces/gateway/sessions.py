"""Keep browser sessions, so that one login serves every tab and the browser never stores the token.

A session is a random ID in an HttpOnly cookie. Browsers send cookies to every port of a host, so
the cookie alone only allows reads. A write also needs the CSRF token, which is revealed once, at
login. IDs are stored as digests keyed with the token, so a new token ends every session.
"""

import hmac
import secrets
import time
from functools import partial
from http import HTTPStatus
from pathlib import Path

import msgspec
from aiohttp import web

from evictd.app.gateway_token import CODE_SECONDS
from evictd.core.bounded import drop_oldest
from evictd.interfaces.gateway.routing import ApiError
from evictd.system.concurrency import in_thread
from evictd.system.storage.state_file import StateFile

SESSIONS_FILE = "gateway-sessions.json"
SESSION_SECONDS = 30 * 86_400
SESSIONS_MAX = 100
"""Beyond this, a login ends the oldest session."""
CSRF_HEADER = "X-CSRF-Token"
FILE_SECONDS = 5.0
"""The longest that a slow disk may delay a login or the start of the server."""


class Sessions:
    """The open sessions and the used sign-in codes. A `file` of None stores nothing."""

    def __init__(self, token: str, file: Path | None) -> None:
        self._key = token.encode()
        self._file = StateFile(file, in_thread)
        self._expiry_times: dict[str, float] = {}
        """The Unix time at which each session or used sign-in code expires, by its digest."""

    async def load(self) -> None:
        """Read the sessions of an earlier process."""
        decode = partial(msgspec.json.decode, type=dict[str, float])
        self._expiry_times = await self._file.read(decode, FILE_SECONDS) or {}

    def is_signed_in(self, request: web.Request) -> bool:
        return self._expiry_times.get(self._sign("id", _get_id(request)), 0) > time.time()

    def check_csrf_token(self, request: web.Request) -> None:
        """Raise `ApiError` unless the request has the CSRF token of its session."""
        presented, expected = (
            request.headers.get(CSRF_HEADER, ""),
            self._sign("csrf", _get_id(request)),
        )
        if not (presented.isascii() and hmac.compare_digest(presented, expected)):
            message = f"missing or wrong {CSRF_HEADER} header; sign in again"
            raise ApiError(HTTPStatus.FORBIDDEN, message, CSRF_HEADER)

    def use_code(self, code: str) -> bool:
        """Return whether a sign-in code is used for the first time. `open` stores that."""
        now, key = time.time(), self._sign("code", code)
        self._expiry_times = {name: end for name, end in self._expiry_times.items() if end > now}
        if key in self._expiry_times:
            return False
        self._expiry_times[key] = now + CODE_SECONDS
        return True

    async def open(self, request: web.Request) -> tuple[str, str]:
        """Replace the request's session. Return the `Set-Cookie` header and the CSRF token."""
        self._expiry_times.pop(self._sign("id", _get_id(request)), None)
        session_id = secrets.token_urlsafe()
        self._expiry_times[self._sign("id", session_id)] = time.time() + SESSION_SECONDS
        drop_oldest(self._expiry_times, SESSIONS_MAX)
        await self._save()
        return _format_cookie(request, session_id, SESSION_SECONDS), self._sign("csrf", session_id)

    async def close(self, request: web.Request) -> str:
        """End the request's session, if any, and return the `Set-Cookie` header that deletes it."""
        if self._expiry_times.pop(self._sign("id", _get_id(request)), None) is not None:
            await self._save()
        return _format_cookie(request, "", 0)

    def _sign(self, purpose: str, session_id: str) -> str:
        message = f"{purpose} {session_id}".encode(errors="replace")
        return hmac.digest(self._key, message, "sha256").hex()

    async def _save(self) -> None:
        content = msgspec.json.encode(self._expiry_times)
        await self._file.write(lambda: content, FILE_SECONDS)


def _get_cookie_name(request: web.Request) -> str:
    """Include the port, so that gateways behind two tunnels keep separate sessions."""
    port = request.headers.get("Host", "").rpartition(":")[2]
    return f"evictd-session-{port}" if port.isdecimal() else "evictd-session"


def _get_id(request: web.Request) -> str:
    return request.cookies.get(_get_cookie_name(request), "")


def _format_cookie(request: web.Request, value: str, seconds: int) -> str:
    """Omit `Path`, so that the browser confines the cookie to the API under any proxy prefix."""
    secure = "; Secure" if request.headers.get("Origin", "").startswith("https:") else ""
    name = _get_cookie_name(request)
    return f"{name}={value}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}"
