"""The settings of a gateway with a token, and a client for it."""

import json
import re
from contextlib import closing
from http.client import HTTPConnection
from typing import Any
from urllib.request import Request, urlopen

from tests.integration.deployment import TIMEOUT_SECONDS, Deployment, until

TOKEN = "test-token"  # noqa: S105
GATEWAY = {"listen": "127.0.0.1:0", "token": TOKEN}


def fetch(port: int, path: str) -> str:
    """Return the body of a successful GET request with the token."""
    headers = {"Authorization": f"Bearer {TOKEN}"}
    request = Request(f"http://127.0.0.1:{port}{path}", headers=headers)
    with urlopen(request, timeout=TIMEOUT_SECONDS) as response:  # noqa: S310 - on loopback
        return str(response.read().decode())


class Api:
    """A client for the URL that a worker logged on its `start`-th start."""

    def __init__(self, deployment: Deployment, worker: str = "up", start: int = 1) -> None:
        def find_addresses() -> list[str]:
            return re.findall(r'"http://(.+?)/"', deployment.log(worker))

        until("the URL is logged", lambda: len(find_addresses()) == start)
        self.address = find_addresses()[-1]
        until("the gateway is ready", lambda: self.call("GET", "/readyz")[0] == 200)

    def call(self, method: str, path: str, **body: object) -> tuple[int, Any]:
        """Send a request. A relative path starts with the node's name."""
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        target = path if path.startswith("/") else f"/api/v1/nodes/{path}"
        with closing(HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request(method, target, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            return response.status, json.load(response)

    def items(self, path: str, field: str) -> list[Any]:
        return [item[field] for item in self.call("GET", path)[1].get("items", ())]
