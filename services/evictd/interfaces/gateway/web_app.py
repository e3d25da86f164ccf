"""Turn routes into an aiohttp application: access checks, caching, errors and security headers."""

import asyncio
import time
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus

import msgspec
import structlog
from aiohttp import web
from aiohttp.typedefs import Handler
from msgspec import UNSET

from evictd.interfaces.gateway.access import AccessPolicy
from evictd.interfaces.gateway.models import Error
from evictd.interfaces.gateway.routing import JSON, ApiError, Route, parse_call
from evictd.interfaces.gateway.state import GatewayState

BODY_BYTES_MAX = 16 << 10
CACHED_RESPONSES_MAX = 16
CPU_SHARE_MAX = 0.25
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 0.001, 0.1
SECURITY_HEADERS = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    ),
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
    "Server": "evictd",
}

log = structlog.get_logger(__name__)


class Throttle:
    """Admits requests one by one, with pauses that leave the event loop mostly free.

    It measures the whole thread's CPU time, so requests also wait while other workers are busy.
    """

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._admitted_seconds = self._cpu_seconds = 0.0

    @web.middleware
    async def admit(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        async with self._lock:
            busy_seconds = time.thread_time() - self._cpu_seconds
            pause = self._admitted_seconds + busy_seconds / CPU_SHARE_MAX - time.monotonic()
            await asyncio.sleep(min(max(pause, PAUSE_SECONDS_MIN), PAUSE_SECONDS_MAX))
            self._admitted_seconds, self._cpu_seconds = time.monotonic(), time.thread_time()
        return await handler(request)


class _Dispatcher:
    """Calls handlers. Identical GET requests share a response until it is outdated."""

    def __init__(self, state: GatewayState, policy: AccessPolicy) -> None:
        self._state = state
        self._policy = policy
        self._cached: dict[str, bytes] = {}
        self._cached_version: object = None

    async def handle(self, route: Route, request: web.Request) -> web.StreamResponse:
        self._policy.check(request, route.access)
        # Responses contain ages, so they also expire every second.
        version = (self._state.revision, self._state.is_ready, int(time.monotonic()))
        if version != self._cached_version or len(self._cached) >= CACHED_RESPONSES_MAX:
            self._cached, self._cached_version = {}, version
        cached = self._cached if route.method == "GET" else {}  # A write's response is not kept.
        if request.raw_path not in cached:
            result = await route.handler(await parse_call(route, request, self._state))
            if isinstance(result, web.StreamResponse):
                return result
            cached[request.raw_path] = msgspec.json.encode(result)
        return web.Response(status=route.status, body=cached[request.raw_path], content_type=JSON)


def build_app(
    routes: Sequence[Route], state: GatewayState, policy: AccessPolicy, *, throttled: bool
) -> web.Application:
    app = web.Application(client_max_size=BODY_BYTES_MAX, middlewares=[_report_errors])
    if throttled:
        app.middlewares.append(Throttle().admit)
    app.on_response_prepare.append(_add_security_headers)
    dispatcher = _Dispatcher(state, policy)
    app.add_routes(
        web.route(route.method, route.path, partial(dispatcher.handle, route)) for route in routes
    )
    return app


async def _add_security_headers(_request: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(SECURITY_HEADERS)


@web.middleware
async def _report_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    headers = {}
    try:
        return await handler(request)
    except ApiError as error:
        status = error.status
        body = Error(message=str(error), field=error.field, code=error.code or UNSET)
        if status == HTTPStatus.UNAUTHORIZED:
            headers["WWW-Authenticate"] = "Bearer"
    except web.HTTPException as error:
        status, body = error.status, Error(message=f"{error.reason}; see /openapi.json")
        if "Allow" in error.headers:
            headers["Allow"] = error.headers["Allow"]
    except Exception:
        log.exception("the gateway failed to handle a request", path=request.path)
        status, body = HTTPStatus.INTERNAL_SERVER_ERROR, Error(message="see evictd's log")
    return web.Response(
        status=status, body=msgspec.json.encode(body), content_type=JSON, headers=headers
    )
