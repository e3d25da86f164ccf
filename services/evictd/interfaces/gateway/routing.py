"""Describe HTTP endpoints. One `Route` drives input validation, access control and OpenAPI."""

import asyncio
import json
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto
from http import HTTPStatus
from typing import Any, Literal, get_args, get_origin

import msgspec
from aiohttp import web
from aiohttp.http import HttpProcessingError
from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import InputError, NotFoundError
from evictd.interfaces.gateway.models import Input
from evictd.interfaces.gateway.state import GatewayState
from evictd.system.concurrency import DECODE_ERRORS

JSON = "application/json"
NODE_PATH = "/api/v1/nodes/{node}"
BODY_TIMEOUT_SECONDS = 10.0
FIELD_IN_ERROR = re.compile(r"(?:field `|at `\$\.)(.*)`$", re.DOTALL)


class Access(Enum):
    """What a client must be allowed to do to call an endpoint. See `access.py`."""

    STATIC = auto()
    """The dashboard's files. They load under any host name, so that they can explain a refusal."""
    PUBLIC = auto()
    LOGIN = auto()
    """Needs the token or a sign-in code. A session cannot renew itself."""
    PRIVATE = auto()


class ApiError(Exception):
    """Ends a request with an `Error` body. `field` names the input at fault."""

    def __init__(
        self, status: int, message: str, field: str | None = None, *, code: str = ""
    ) -> None:
        super().__init__(message)
        self.status = status
        self.field = field
        self.code = code


@dataclass(frozen=True, kw_only=True)
class Call:
    """An authorized request. `body` and `query` have the types that its route declares."""

    request: web.Request
    state: GatewayState
    body: Any
    query: Any

    @property
    def node(self) -> str:
        """The node in the path. Raises `ApiError` if it is not on the bus."""
        node = self.request.match_info["node"]
        if node not in self.state.nodes:
            message = f"there is no node {node!r}; /api/v1/nodes lists them"
            raise ApiError(HTTPStatus.NOT_FOUND, message, "node")
        return node


@dataclass(frozen=True)
class Route:
    """An endpoint. The handler's name and docstring become its OpenAPI ID and description.

    `response` is the type that the handler returns, or the media type of a response that it builds.
    """

    method: str
    path: str
    handler: Callable[[Call], Awaitable[Struct | web.StreamResponse]]
    response: type[Struct] | str
    _: KW_ONLY
    body: type[Input] | None = None
    query: type[Input] | None = None
    access: Access = Access.PRIVATE
    status: HTTPStatus = HTTPStatus.OK


@contextmanager
def field_errors(field: str) -> Iterator[None]:
    """Report an `InputError` from a view or operation as a client error in `field`."""
    try:
        yield
    except InputError as error:
        status = (
            HTTPStatus.NOT_FOUND if isinstance(error, NotFoundError) else HTTPStatus.BAD_REQUEST
        )
        raise ApiError(status, str(error), field) from error


async def parse_call(route: Route, request: web.Request, state: GatewayState) -> Call:
    """Decode and validate a request's query and body. Raises `ApiError`."""
    if route.method != "GET":
        _reject_unread_input(route, request)
    body = query = None
    try:
        if route.query is not None:
            query = msgspec.convert(dict(request.query), route.query, strict=False)
        if route.body is not None:
            content = await _read_body(request)
            body = msgspec.json.decode(content, type=route.body)
            json.loads(content, object_pairs_hook=_reject_repeated_names)
    except (*DECODE_ERRORS, UnicodeError) as error:
        match = FIELD_IN_ERROR.search(str(error))
        field = match[1] if match else "body" if route.body else "query"
        model = route.body or route.query
        hint = _describe_choices(model, field) if match and model else ""
        raise ApiError(HTTPStatus.BAD_REQUEST, f"{error}{hint}", field) from error
    return Call(request=request, state=state, body=body, query=query)


def _reject_unread_input(route: Route, request: web.Request) -> None:
    """Refuse input that the route would not read, since it may be meant to limit the write."""
    if route.query is None and request.query:
        name = next(iter(request.query))
        remedy = "remove it" if route.body is None else "put the options in the JSON body"
        message = f"this endpoint does not take the query parameter {name!r}; {remedy}"
        raise ApiError(HTTPStatus.BAD_REQUEST, message, name)
    if route.body is None and request.body_exists:
        remedy = "remove it" if route.query is None else "put the options in the query"
        raise ApiError(HTTPStatus.BAD_REQUEST, f"this endpoint takes no body; {remedy}", "body")
    _reject_repeated_names(request.query.items())


def _reject_repeated_names(pairs: Iterable[tuple[str, object]]) -> None:
    """Refuse a repeated parameter or field, because decoding keeps only one of its values."""
    seen = set()
    for name, _ in pairs:
        if name in seen:
            raise ApiError(HTTPStatus.BAD_REQUEST, f"{name!r} is given more than once", name)
        seen.add(name)


def _describe_choices(model: type[Input], field: str) -> str:
    """List the valid fields if `field` is unknown, or its values if it is an enumeration."""
    types = {item.encode_name: item.type for item in structs.fields(model)}
    if field not in types:
        return f"; valid fields: {', '.join(types)}"
    for option in (types[field], *get_args(types[field])):
        if get_origin(option) is Literal:
            return f"; valid values: {', '.join(map(str, get_args(option)))}"
    return ""


async def _read_body(request: web.Request) -> bytes:
    # A page on another site cannot send this content type without a preflight request.
    if request.content_type != JSON:
        raise ApiError(
            HTTPStatus.UNSUPPORTED_MEDIA_TYPE, f"send Content-Type: {JSON}", "Content-Type"
        )
    try:
        async with asyncio.timeout(BODY_TIMEOUT_SECONDS):
            return (await request.read()).removeprefix(b"\xef\xbb\xbf")  # PowerShell writes a BOM.
    except web.HTTPRequestEntityTooLarge as error:
        message = f"the body is larger than {request.client_max_size} bytes"
        raise ApiError(error.status, message, "body") from error
    except (OSError, HttpProcessingError, web.RequestPayloadError) as error:
        message = f"no complete body arrived within {BODY_TIMEOUT_SECONDS:g} s"
        raise ApiError(HTTPStatus.BAD_REQUEST, message, "body") from error
