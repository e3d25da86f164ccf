"""Generate the OpenAPI 3.1 document from the routes and their msgspec types."""

import inspect
import re
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

import msgspec
from aiohttp import web

from evictd.interfaces.gateway.models import Error
from evictd.interfaces.gateway.routing import JSON, Access, Call, Route
from evictd.system.concurrency import in_thread
lazy from evictd_schemas.export.definitions import (
    REFERENCE_PREFIX,
    build_definitions,
    refer_to,
    walk,
)

SECURITY: Mapping[Access, list[dict[str, list[str]]]] = {
    Access.PUBLIC: [],
    Access.LOGIN: [{"token": []}],
    Access.PRIVATE: [{"token": []}],
}
PATH_EXAMPLES = {"node": "demo-1", "namespace": "shop", "name": "web"}


def build_openapi_route(routes: Sequence[Route]) -> Route:
    """Return the route that serves the document, which is built on first use."""
    encode = cache(lambda: msgspec.json.encode(build_document(routes)))

    async def get_document(_call: Call) -> web.Response:
        return web.Response(body=await in_thread(encode), content_type=JSON)

    return Route("GET", "/openapi.json", get_document, JSON)


def build_document(routes: Sequence[Route]) -> dict[str, Any]:
    declared = (kind for route in routes for kind in (route.response, route.body))
    kinds: list[type] = [Error, *(kind for kind in declared if isinstance(kind, type))]
    contents: dict[Any, object] = {
        kind: {JSON: {"schema": refer_to(kind.__name__)}} for kind in kinds
    }
    paths: dict[str, dict[str, Any]] = {}
    for route in routes:
        paths.setdefault(route.path, {})[route.method.lower()] = _describe(route, contents)

    document: dict[str, Any] = {
        "openapi": "3.1.0",
        "info": {
            "title": "evictd",
            "version": "v1",
            "description": "Every call but the health checks needs the token.",
        },
        "paths": paths,
        "components": {
            "schemas": build_definitions(kinds),
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }
    for part in walk(document):
        if "$ref" in part:
            part["$ref"] = part["$ref"].replace(REFERENCE_PREFIX, "#/components/schemas/")
    return document


def _describe(route: Route, contents: Mapping[Any, object]) -> dict[str, Any]:
    parameters = [
        {
            "name": name,
            "in": "path",
            "required": True,
            "schema": {"type": "string", "minLength": 1},
            "example": PATH_EXAMPLES[name],
        }
        for name in re.findall(r"{(\w+)}", route.path)
    ]
    if route.query is not None:
        query = msgspec.json.schema(route.query)["$defs"][route.query.__name__]
        parameters += (
            {"name": name, "in": "query", "required": name in query["required"], "schema": schema}
            for name, schema in query["properties"].items()
        )
    content = contents.get(route.response, {route.response: {}})
    operation = {
        "operationId": route.handler.__name__,
        "description": inspect.getdoc(route.handler) or "",
        "security": SECURITY[route.access],
        "parameters": parameters,
        "responses": {
            str(route.status.value): {"description": route.status.phrase, "content": content},
            "default": {"description": "An error.", "content": contents[Error]},
        },
    }
    if route.body is not None:
        operation["requestBody"] = {"required": True, "content": contents[route.body]}
    return operation
