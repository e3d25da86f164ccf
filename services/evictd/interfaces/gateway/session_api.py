"""The endpoints with which the dashboard signs in and out."""

from collections.abc import Mapping

import msgspec
from aiohttp import web

from evictd.app.gateway_token import allows_writes
from evictd.interfaces.gateway.access import AccessPolicy
from evictd.interfaces.gateway.models import NewSession, Output, Session
from evictd.interfaces.gateway.routing import JSON, Access, Call, Route

PATH = "/api/v1/session"


class SessionApi:
    """The session routes.

    The handlers return finished HTTP responses. A returned model would be cached by its path, and
    then be served to other clients.
    """

    def __init__(self, policy: AccessPolicy) -> None:
        self._policy = policy
        self.routes = (
            Route("GET", PATH, self.get_session, Session),
            Route("POST", PATH, self.create_session, NewSession, access=Access.LOGIN),
            Route("DELETE", PATH, self.delete_session, Session),
        )

    async def get_session(self, call: Call) -> web.Response:
        """Report whether the client is signed in, and whether writes are enabled."""
        is_signed_in = self._policy.sessions.is_signed_in(call.request)
        return _respond(self._describe(call, is_signed_in=is_signed_in), {})

    async def create_session(self, call: Call) -> web.Response:
        """Exchange the token or a sign-in code for a session cookie that lasts 30 days."""
        cookie, csrf_token = await self._policy.sessions.open(call.request)
        return _respond(NewSession(csrf_token=csrf_token), {"Set-Cookie": cookie})

    async def delete_session(self, call: Call) -> web.Response:
        """End the client's session."""
        cookie = await self._policy.sessions.close(call.request)
        return _respond(self._describe(call, is_signed_in=False), {"Set-Cookie": cookie})

    def _describe(self, call: Call, *, is_signed_in: bool) -> Session:
        return Session(
            signed_in=is_signed_in,
            allow_writes=allows_writes(call.state.configuration.gateway),
        )


def _respond(body: Output, headers: Mapping[str, str]) -> web.Response:
    return web.Response(body=msgspec.json.encode(body), content_type=JSON, headers=headers)
