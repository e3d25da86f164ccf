"""No write ignores a part of its input."""

import pytest
from tests.unit.interfaces.gateway.conftest import BEARER, NODE_URL, RunningGateway
from tests.unit.interfaces.views.bus import NODE

from evictd.interfaces.gateway import demo, write_api
from evictd.interfaces.gateway.routing import Route

HEADERS = {**BEARER, "Content-Type": "application/json"}
WRITES = (*write_api.ROUTES, *demo.ROUTES)


def url_of(route: Route) -> str:
    return route.path.format(node=NODE, namespace="shop", name="web")


@pytest.mark.parametrize("route", WRITES, ids=lambda route: route.handler.__name__)
async def test_write_refuses_input_that_it_does_not_read(
    gateway: RunningGateway, route: Route
) -> None:
    retained, body = dict(gateway.bus.router.retained), '{"workload": "web"}'
    for query in ("dryRun=All", "dryRun=true", "dryRun"):
        status, error = await gateway.call(
            f"{url_of(route)}?{query}", route.method, data=route.body and body, headers=HEADERS
        )
        assert (status, error["field"]) == (400, "dryRun")
    if route.body is None:
        for chunked in (None, True):
            status, error = await gateway.call(
                url_of(route), route.method, data=body, chunked=chunked, headers=HEADERS
            )
            assert (status, error["field"]) == (400, "body")
    assert gateway.bus.router.retained == retained


@pytest.mark.parametrize(
    ("method", "path", "body", "field"),
    [
        ("POST", "holds?workload=web", '{"seconds": 60}', "workload"),
        ("DELETE", "holds?workload=web&workload=db", None, "workload"),
        ("DELETE", "holds?workload=", None, "workload"),
        ("POST", "requests", '{"workload": "web", "dryRun": true, "dryRun": false}', "dryRun"),
    ],
)
async def test_misplaced_or_repeated_name_is_refused(
    gateway: RunningGateway, method: str, path: str, body: str | None, field: str
) -> None:
    status, error = await gateway.call(f"{NODE_URL}/{path}", method, data=body, headers=HEADERS)
    assert (status, error["field"]) == (400, field)
