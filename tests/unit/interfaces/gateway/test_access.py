"""The token, Host and Origin checks."""

from pathlib import Path
from unittest.mock import Mock

import pytest
from aiohttp.test_utils import make_mocked_request

from evictd.config.validation.integrations import validate_gateway
from evictd.core.errors import InputError
from evictd.interfaces.gateway.access import load_policy
from evictd.interfaces.gateway.routing import Access, ApiError
from evictd_schemas.integrations import Gateway

LOOPBACK = Gateway(token="test-token", allowed_hosts=("NAS.lan",))  # noqa: S106


def find_fault(access: Access = Access.PRIVATE, **headers: str) -> str | None:
    """Return the header for which a request is refused, or None if it is allowed."""
    policy = load_policy(LOOPBACK, "edge-7", Path("/nonexistent"))
    defaults = {"Host": "localhost:18880", "Authorization": "Bearer test-token"}
    request = make_mocked_request("GET", "/", defaults | headers, loop=Mock())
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
        ({"Host": "nas.lan", "Authorization": "bearer test-token"}, None),
    ],
)
def test_host_and_origin(headers: dict[str, str], fault: str | None) -> None:
    assert find_fault(**headers) == fault


@pytest.mark.parametrize("header", ["", "Bearer ", "Bearer wrong", "Bearer é", "Basic test-token"])
def test_wrong_token_is_refused(header: str) -> None:
    assert find_fault(Authorization=header) == "Authorization"
    assert find_fault(Access.LOGIN, Authorization=header) == "Authorization"
    assert find_fault(Access.PUBLIC, Authorization=header) is None


def test_generated_token_is_private_and_lasts(tmp_path: Path) -> None:
    first, second = (load_policy(Gateway(), "edge-7", tmp_path).token for _ in range(2))
    file = tmp_path / "gateway-token"
    assert first == second == file.read_text().strip()
    assert file.stat().st_mode & 0o777 == 0o600

    file.write_bytes(b"\xff")
    assert load_policy(Gateway(), "edge-7", tmp_path).token == file.read_text().strip() != first


def test_token_that_cannot_be_stored_still_protects(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    assert len(load_policy(Gateway(), "edge-7", tmp_path / "file/state").token) == 48


def test_token_file(tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("\ufefftest-token\r\n")
    assert load_policy(Gateway(token_file=str(file)), "edge-7", tmp_path).token == LOOPBACK.token
    file.write_text("\n")
    with pytest.raises(InputError, match=r"gateway\.tokenFile"):
        load_policy(Gateway(token_file=str(file)), "edge-7", tmp_path)


@pytest.mark.parametrize("listen", ["18880", "off", "nas:80", "::1:80", "127.0.0.1:65536"])
def test_invalid_listen_address(listen: str) -> None:
    assert [path for path, _ in validate_gateway(Gateway(listen=listen))] == [("gateway", "listen")]
