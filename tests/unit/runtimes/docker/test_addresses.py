"""Only the addresses that the engine chose can change at the next start."""

import msgspec

from evictd.runtimes.docker.models.containers import ContainerDetails


def test_static_and_missing_addresses_are_omitted() -> None:
    both = {"IPAddress": "10.0.0.2", "GlobalIPv6Address": "fd00::2"}
    networks = {
        "dual": both | {"IPAMConfig": None},
        "static": both | {"IPAMConfig": {"IPv4Address": "10.0.0.2"}},
        "half-static": both | {"IPAMConfig": {"IPv6Address": "fd00::2"}},
        "six": {"IPAddress": "", "GlobalIPv6Address": "fd00::2", "IPAMConfig": {}},
        "static-six": {"GlobalIPv6Address": "fd00::2", "IPAMConfig": {"IPv6Address": "fd00::2"}},
        "host": {"IPAddress": ""},
        "none": None,
    }
    response = {"Id": "c", "NetworkSettings": {"Networks": networks}}
    container = msgspec.convert(response, ContainerDetails)
    expected = {"dual": "10.0.0.2", "half-static": "10.0.0.2", "six": "fd00::2"}
    assert container.dynamic_addresses == expected
    assert container.static_networks == ("static", "static-six")
    assert container.networks.keys() == networks.keys() - {"host", "none"}
