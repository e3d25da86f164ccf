"""Browser sessions, their CSRF protection, the generated token, and sign-in links."""

import pytest
from tests.unit.interfaces.gateway.conftest import (
    BEARER,
    NO_TOKEN,
    NODE_URL,
    TOKEN,
    RunningGateway,
    StartGateway,
)
from tests.unit.interfaces.views.bus import NODE

from evictd.app import gateway_token
from evictd.interfaces.gateway import sessions

SESSION_URL = "/api/v1/session"
HOST = {"Host": "localhost:18880"}


async def sign_in(gateway: RunningGateway) -> tuple[dict[str, str], dict[str, str]]:
    """Return the headers with a new session's cookie, and those that add its CSRF token."""
    async with gateway.http.post(SESSION_URL, headers=BEARER | HOST) as response:
        cookie, _, attributes = response.headers["Set-Cookie"].partition(";")
        assert "HttpOnly; SameSite=Strict" in attributes
        headers = HOST | NO_TOKEN | {"Cookie": cookie}
        return headers, headers | {"X-CSRF-Token": (await response.json())["csrfToken"]}


@pytest.mark.parametrize("settings", [{}, {"token": TOKEN}, {"require_token": False}])
async def test_every_route_but_the_health_checks_needs_the_token(
    start_gateway: StartGateway, settings: dict[str, object]
) -> None:
    gateway = await start_gateway(**settings)
    calls = [(route.method, route.path) for route in gateway.worker._routes]
    calls += [
        ("GET", "/openapi.json"),
        *((verb, SESSION_URL) for verb in ("GET", "POST", "DELETE")),
    ]

    allowed = set()
    for method, path in calls:
        url = path.format(node=NODE, namespace="shop", name="web")
        if (await gateway.call(url, method, headers=NO_TOKEN))[0] != 401:
            allowed.add(path)

    assert allowed == {"/healthz", "/readyz"}
    assert (await gateway.call(NODE_URL))[0] == 200


async def test_generated_token_allows_no_write_to_a_real_node(start_gateway: StartGateway) -> None:
    gateway = await start_gateway(allow_writes=True)
    status, body = await gateway.call(f"{NODE_URL}/holds", "DELETE")
    assert (status, "gateway.token" in body["message"]) == (403, True)
    assert not (await gateway.call(SESSION_URL))[1]["allowWrites"]


async def try_code(gateway: RunningGateway, code: str, method: str = "POST") -> int:
    status, _ = await gateway.call(SESSION_URL, method, headers={"Authorization": f"Bearer {code}"})
    return status


async def test_code_signs_in_once_even_across_a_restart(start_gateway: StartGateway) -> None:
    gateway, code = await start_gateway(token=TOKEN), gateway_token.create_code(TOKEN)
    assert await try_code(gateway, code, "GET") == 401, "a code is no token"
    assert [await try_code(gateway, code) for _ in range(2)] == [200, 401]
    assert await try_code(await start_gateway(token=TOKEN), code) == 401


async def test_expired_altered_and_foreign_codes_are_refused(
    gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    foreign = gateway_token.create_code("another-token")
    monkeypatch.setattr(gateway_token, "CODE_SECONDS", -1)
    expired = gateway_token.create_code(TOKEN)
    for code in (foreign, expired, f"9{expired}", "..", "1.2.3"):
        assert await try_code(gateway, code) == 401


async def test_write_needs_the_csrf_token_of_its_session(gateway: RunningGateway) -> None:
    (cookie, complete), (_, other) = await sign_in(gateway), await sign_in(gateway)
    for headers, status in (
        (cookie, 403),
        (other | cookie, 403),
        (complete | {"Origin": "http://localhost:3000"}, 403),
        (complete | {"Cookie": ""}, 401),
        (complete, 200),
        (cookie | BEARER, 200),
    ):
        assert (await gateway.call(f"{NODE_URL}/holds", "DELETE", headers=headers))[0] == status
    assert (await gateway.call(SESSION_URL, "POST", headers=complete))[0] == 401
    assert (await gateway.call(SESSION_URL, headers=cookie))[1]["signedIn"]
    assert not (await gateway.call(SESSION_URL))[1]["signedIn"]


async def test_session_lasts_until_logout_or_a_new_token(start_gateway: StartGateway) -> None:
    cookie, complete = await sign_in(await start_gateway(token=TOKEN))
    changed = await start_gateway(token=f"new-{TOKEN}")
    assert (await changed.call(NODE_URL, headers=cookie))[0] == 401
    restarted = await start_gateway(token=TOKEN)
    assert (await restarted.call(NODE_URL, headers=cookie))[0] == 200
    await restarted.call(SESSION_URL, "DELETE", headers=complete)
    assert (await restarted.call(NODE_URL, headers=cookie))[0] == 401


async def test_session_expires(gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sessions, "SESSION_SECONDS", -1)
    cookie, _ = await sign_in(gateway)
    assert (await gateway.call(SESSION_URL, headers=cookie))[0] == 401


@pytest.mark.parametrize(
    ("headers", "field"),
    [({"Host": "other.lan"}, "Host"), ({"X-Dashboard-Origin": "http://nas.lan:8080"}, "Origin")],
)
async def test_refused_page_still_loads(
    gateway: RunningGateway, headers: dict[str, str], field: str
) -> None:
    async with gateway.http.get("/dashboard/main.js", headers=headers) as response:
        assert response.status == 200
    assert (await gateway.call(SESSION_URL, headers=headers))[1]["field"] == field
