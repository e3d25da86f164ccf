"""Parse the `HOST:PORT` addresses of the `gateway` section."""

import re
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple

from evictd.bus.address import PORT_MAX

ADDRESS = re.compile(r"(?:\[(?P<ipv6>[0-9A-Fa-f:]+)\]|(?P<host>[^:]*)):(?P<port>[0-9]{1,5})")
ALIASES = {"localhost": "127.0.0.1", "": "0.0.0.0"}  # noqa: S104 - `:PORT` means every interface


class ListenAddress(NamedTuple):
    """An IP address and a port. Port 0 means any free port."""

    ip: IPv4Address | IPv6Address
    port: int

    def __str__(self) -> str:
        return f"[{self.ip}]:{self.port}" if self.ip.version == 6 else f"{self.ip}:{self.port}"


def parse_listen_address(text: str) -> ListenAddress:
    """Parse `127.0.0.1:80`, `[::1]:80`, `localhost:80` or `:80`. Raises `ValueError`."""
    match = ADDRESS.fullmatch(text.strip())
    if match is None or int(match["port"]) > PORT_MAX:
        raise ValueError(f"{text!r} is not HOST:PORT")
    host = match["ipv6"] or match["host"].lower()
    return ListenAddress(ip_address(ALIASES.get(host, host)), int(match["port"]))


def format_url(address: ListenAddress) -> str:
    """Return the URL at which a browser on this host reaches a listening address."""
    return f"http://{f'localhost:{address.port}' if address.ip.is_unspecified else address}/"
