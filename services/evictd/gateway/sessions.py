"""Keep browser sessions, so that one login serves every tab and the browser never stores the token.

A session is a random ID in an HttpOnly cookie. Browsers send cookies to every port of a host, so
the cookie alone only allows reads. A write also needs the CSRF token, which is revealed once, at
login. IDs are stored as digests keyed with the token, so a new token ends every session.
"""

import asyncio
import hmac
import secrets
import time
from functools import partial
from http import HTTPStatus
from pathlib import Path

import msgspec
import structlog
from aiohttp import web

from evictd.core.bounded import drop_oldest
from evictd.core.errors import HostError
from evictd.gateway.routing import ApiError
from evictd.infra import storage
from evictd.infra.concurrency import DECODE_ERRORS, in_thread

SESSIONS_FILE = "gateway-sessions.json"
SESSION_SECONDS = 30 * 86_400
SESSIONS_MAX = 100
"""Beyond this, a login ends the oldest session."""
CSRF_HEADER = "X-CSRF-Token"

log = structlog.get_logger(__name__)


class Sessions:
    """The open sessions. Construction reads `file` and blocks; None keeps them in memory only."""

    def __init__(self, token: str | None, file: Path | None) -> None:
        self._key = secrets.token_bytes() if token is None else token.encode()
        self._file = file
        self._saving = asyncio.Lock()
        self._expiry_times = {} if file is None else _read_expiry_times(file)

    def is_signed_in(self, request: web.Request) -> bool:
        return self._expiry_times.get(self._sign("id", _get_id(request)), 0) > time.time()

    def check_csrf_token(self, request: web.Request) -> None:
        """Raise `ApiError` unless the request has the CSRF token of its session."""
        given, expected = request.headers.get(CSRF_HEADER, ""), self._sign("csrf", _get_id(request))
        if not (given.isascii() and hmac.compare_digest(given, expected)):
            message = f"missing or wrong {CSRF_HEADER} header; sign in again"
            raise ApiError(HTTPStatus.FORBIDDEN, message, CSRF_HEADER)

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
        if self._file is None:
            return
        async with self._saving:
            content = msgspec.json.encode(self._expiry_times)
            try:
                await in_thread(partial(storage.save, self._file, content))
            except (OSError, HostError) as error:
                log.warning("failed to save the dashboard's sessions", problem=str(error))


def _read_expiry_times(file: Path) -> dict[str, float]:
    try:
        return msgspec.json.decode(storage.locate(file).read_bytes(), type=dict[str, float])
    except FileNotFoundError:
        pass
    except (OSError, ValueError, *DECODE_ERRORS) as error:
        log.warning("failed to read the dashboard's sessions", problem=str(error))
    return {}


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
