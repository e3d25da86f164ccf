"""Classify host names and addresses without resolving them."""

from ipaddress import ip_address

LOOPBACK = "127.0.0.1"
ALL_INTERFACES = "0.0.0.0"  # noqa: S104 - used only if the configuration says so


def is_loopback_host(host: str) -> bool:
    """Return whether a host is `localhost` or a loopback IP address."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
