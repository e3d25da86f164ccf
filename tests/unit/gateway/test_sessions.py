"""Browser sessions, their CSRF protection, and `requireToken`."""

import pytest
from tests.unit.gateway.conftest import BEARER, NODE_URL, TOKEN, RunningGateway, StartGateway

from evictd.core.errors import InputError
from evictd.gateway import sessions
from evictd.gateway.access import load_policy
from evictd_schemas.integrations import Gateway

SESSION_URL = "/api/v1/session"
HOST = {"Host": "localhost:18880"}


async def sign_in(gateway: RunningGateway) -> tuple[dict[str, str], dict[str, str]]:
    """Return the headers with a new session's cookie, and those that add its CSRF token."""
    async with gateway.http.post(SESSION_URL, headers=BEARER | HOST) as response:
        cookie, _, attributes = response.headers["Set-Cookie"].partition(";")
        assert "HttpOnly; SameSite=Strict" in attributes
        headers = HOST | {"Cookie": cookie}
        return headers, headers | {"X-CSRF-Token": (await response.json())["csrfToken"]}


async def test_require_token_covers_local_reads(start_gateway: StartGateway) -> None:
    gateway = await start_gateway(token=TOKEN, require_token=True)
    for path in (NODE_URL, f"{NODE_URL}/usage", "/api/v1/stream", "/metrics", SESSION_URL):
        assert (await gateway.call(path))[0] == 401
    assert (await gateway.call(NODE_URL, headers=BEARER))[0] == 200
    assert (await gateway.call("/healthz"))[0] == 200
    with pytest.raises(InputError, match=r"gateway\.requireToken"):
        load_policy(Gateway(require_token=True), "edge-7")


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
    changed = await start_gateway(token=f"new-{TOKEN}", require_token=True)
    assert (await changed.call(NODE_URL, headers=cookie))[0] == 401
    restarted = await start_gateway(token=TOKEN, require_token=True)
    assert (await restarted.call(NODE_URL, headers=cookie))[0] == 200
    await restarted.call(SESSION_URL, "DELETE", headers=complete)
    assert (await restarted.call(NODE_URL, headers=cookie))[0] == 401


async def test_session_expires(gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sessions, "SESSION_SECONDS", -1)
    cookie, _ = await sign_in(gateway)
    assert not (await gateway.call(SESSION_URL, headers=cookie))[1]["signedIn"]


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
