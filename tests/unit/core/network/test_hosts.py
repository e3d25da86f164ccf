"""Every part of evictd recognizes the same loopback hosts."""

import pytest

from evictd.bus.address import parse_address
from evictd.config.compile import is_loopback
from evictd.interfaces.doctor.checks.broker import Listener


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("localhost", True),
        ("127.0.0.1", True),
        ("127.8.0.3", True),
        ("::1", True),
        ("127.example.com", False),
        ("localhost.example.com", False),
        ("::123", False),
        ("192.0.2.1", False),
    ],
)
def test_only_loopback_addresses_count(host, expected):
    url = f"mqtt://[{host}]:1883" if ":" in host else f"mqtt://{host}:1883"
    assert parse_address(url).loopback is expected
    assert is_loopback(url) is expected
    assert Listener(port="1883", address=host).loopback is expected
