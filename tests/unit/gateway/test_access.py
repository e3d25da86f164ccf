"""The token, Host and Origin checks."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from aiohttp.test_utils import make_mocked_request

from evictd.config.validation.integrations import validate_gateway
from evictd.core.errors import InputError
from evictd.gateway.access import load_policy
from evictd.gateway.routing import Access, ApiError
from evictd_schemas.integrations import Gateway

LOOPBACK = Gateway(token="test-token", allowed_hosts=("NAS.lan",))  # noqa: S106
EXPOSED = Gateway(token=LOOPBACK.token, listen=":18880")
CONTAINER = Gateway(listen=":18880", published="127.0.0.1:18880")
ROUTER = "172.18.0.1"


def find_fault(
    settings: Gateway, access: Access = Access.READ, peer: str = "127.0.0.1", **headers: str
) -> str | None:
    """Return the header for which a request is refused, or None if it is allowed."""
    policy = replace(load_policy(settings, "edge-7"), host_addresses=frozenset({ROUTER}))
    transport = Mock(get_extra_info={"peername": (peer, 1), "sockname": ("172.18.0.5", 1)}.get)
    request = make_mocked_request(
        "GET", "/", {"Host": "localhost:18880", **headers}, transport=transport
    )
    try:
        policy.check(request, access)
    except ApiError as error:
        return error.field
    return None


@pytest.mark.parametrize(
    ("headers", "fault"),
    [
        ({}, None),
        ({"Host": "[::1]:9000"}, None),
        ({"Origin": "http://localhost:18880"}, None),
        ({"Origin": "http://localhost:3000"}, "Origin"),
        ({"Origin": "null"}, "Origin"),
        ({"Host": "localhost.example.com"}, "Host"),
        ({"Host": ""}, "Host"),
        ({"Host": "nas.lan"}, "Authorization"),
        ({"Host": "nas.lan", "Authorization": "bearer test-token"}, None),
        ({"X-Forwarded-For": "192.0.2.1"}, "Authorization"),
    ],
)
def test_reads_on_loopback(headers: dict[str, str], fault: str | None) -> None:
    assert find_fault(LOOPBACK, **headers) == fault


@pytest.mark.parametrize("header", ["", "Bearer ", "Bearer wrong", "Bearer é", "Basic test-token"])
def test_writes_and_exposed_reads_need_the_token(header: str) -> None:
    assert find_fault(Gateway(), Access.WRITE, Authorization=header) == "Authorization"
    assert find_fault(LOOPBACK, Access.WRITE, Authorization=header) == "Authorization"
    assert find_fault(EXPOSED, Authorization=header) == "Authorization"
    assert find_fault(EXPOSED, Access.PUBLIC, Authorization=header) is None


def test_container_trusts_its_host_but_not_other_containers() -> None:
    assert find_fault(CONTAINER, peer=ROUTER) is None
    assert find_fault(CONTAINER, peer="172.18.0.9") == "Authorization"


@pytest.mark.parametrize("settings", [Gateway(listen="[::]:80"), Gateway(published=":80")])
def test_exposure_without_a_token_is_refused(settings: Gateway) -> None:
    with pytest.raises(InputError, match=r"set gateway\.token"):
        load_policy(settings, "edge-7")


def test_token_file(tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("\ufefftest-token\r\n")
    assert load_policy(Gateway(token_file=str(file)), "edge-7").token == LOOPBACK.token
    file.write_text("\n")
    with pytest.raises(InputError, match=r"gateway\.tokenFile"):
        load_policy(Gateway(token_file=str(file)), "edge-7")


@pytest.mark.parametrize("listen", ["18880", "off", "nas:80", "::1:80", "127.0.0.1:65536"])
def test_invalid_listen_address(listen: str) -> None:
    assert [path for path, _ in validate_gateway(Gateway(listen=listen))] == [("gateway", "listen")]
