"""Run two services behind the host's own nginx binary, with a client and the single container."""

import json
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any

from tests.lab.notification_receiver import receive_notifications
from tests.lab.projects import HOLD, WAIT_FOR_RELEASE
from tests.lab.single_container import SingleContainer, run_single_container

from lab.compose_stack import ComposeStack

SERVER = """
import socket, sys
held = bytearray(int(sys.argv[2]) << 20)
server = socket.create_server(("", 8000))
while True:
    try:
        with server.accept()[0] as connection:
            connection.recv(4096)
            connection.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + sys.argv[1].encode())
    except OSError:
        pass
"""
"""Answers every request with its own name. It starts fast, since its start counts as downtime."""
CLIENT = """
import time, urllib.request
log = open("/requests", "w")
while True:
    for name in ("web", "api"):
        try:
            answer = urllib.request.urlopen(f"http://proxy/{name}", timeout=2).read().decode()
        except OSError:
            answer = ""
        print(time.time(), name, answer or "failed", file=log, flush=True)
    time.sleep(0.1)
"""
GROWER = f"""{WAIT_FOR_RELEASE}
held = []
while os.path.exists("/released"):
    if len(held) < 240:
        held.append(bytearray(5 << 20))
    time.sleep(0.2)
del held
time.sleep(3600)
"""
"""Grows to at most 1200Mi while the file exists, and then frees it all."""
PLAIN = "location /web { proxy_pass http://web:8000; }"
RELOADED = {"protect": True, "reloadCommand": ["nginx", "-s", "reload"]}


@dataclass(frozen=True, kw_only=True)
class ProxiedShop:
    host: SingleContainer
    read_notifications: Callable[[], str]

    def inspect(self, service: str) -> Any:
        return json.loads(self.host.engine.docker("inspect", f"shop-{service}-1"))[0]

    def address(self, service: str) -> str:
        """Return the service's address; empty while it is stopped."""
        networks = self.inspect(service)["NetworkSettings"]["Networks"]
        return str(networks["shop_default"]["IPAddress"])

    def list_requests(self, since: float = 0.0) -> list[tuple[float, str, str]]:
        """Return the time, the intended service and the answer of each request."""
        rows = map(str.split, (self.host.checkout / "requests").read_text().split("\n")[:-1])
        return [(float(at), name, answer) for at, name, answer in rows if float(at) >= since]

    def count_misdirected(self) -> int:
        return sum(answer not in (name, "failed") for _, name, answer in self.list_requests())

    def wait_for_answers(self, *, web: str = "web", api: str = "api") -> None:
        """Wait until ten new requests in a row get these answers."""
        since, expected = time.time(), {"web": web, "api": api}

        def has_settled() -> bool:
            latest = self.list_requests(since)[-10:]
            return sum(answer == expected[name] for _, name, answer in latest) == 10

        self.host.until(f"clients get {expected}", has_settled, seconds=120)

    def measure_recovery(self) -> float:
        """Wait for right answers. Return the seconds from the last start to the last wrong one."""
        self.wait_for_answers()
        starts = (self.inspect(name)["State"]["StartedAt"] for name in ("web", "api"))
        wrong = (at for at, name, answer in self.list_requests() if answer != name)
        return max(wrong) - max(map(datetime.fromisoformat, starts)).timestamp()

    def evict(self, *services: str) -> None:
        for service in services:
            self.host.evictd("request", f"shop/{service}", "--wait")

    def restore(self, service: str) -> str:
        return self.host.evictd("restore", f"shop/{service}")

    def wait_for_event(self, text: str) -> None:
        self.host.until(f"{text!r} is logged", lambda: text in self.host.read_log(), seconds=90)

    def wait_for_notification(self, text: str) -> None:
        self.host.until(f"{text!r} is sent", lambda: text in self.read_notifications(), seconds=90)


@contextmanager
def run_shop(
    built: ComposeStack,
    directory: Path,
    order: Sequence[str] = ("web", "api"),
    location: str = PLAIN,
    service_mib: int = 1,
    **entries: dict[str, Any],
) -> Iterator[ProxiedShop]:
    """Start the services in `order`, and then nginx, whose `location` is repeated for `api`.

    `entries` replace those of the services under `workloads`.
    """
    (directory / "requests").touch()
    shutil.copy("/usr/sbin/nginx", directory)
    (directory / "nginx.conf").write_text(
        "daemon off; events {} http { access_log off; proxy_connect_timeout 200ms;"
        f"server {{ {location} {location.replace('web', 'api')} }} }}"
    )
    workloads = {
        "web": {"priority": "low"},
        "api": {"priority": "normal"},
        **{name: {"protect": True} for name in ("proxy", "db", "client")},
        **entries,
    }
    # The profile keeps the services from starting together with evictd, in an arbitrary order.
    common = {"image": built.engine.image, "init": True, "profiles": ["shop"]}
    services = {name: common | keys for name, keys in _define_services(service_mib).items()}
    with receive_notifications(directory / "notifications", built) as (url, read_notifications):
        settings = {
            "mode": "act",
            "lastResort": "none",
            "evictionHard": {"memory.available": "500Mi"},
            "sources": {"memory": {"cgroup": f"/{built.engine.cgroup}"}},
            "notifications": {"urls": [url]},
            "workloads": workloads,
        }
        (directory / "evictd-config").mkdir()
        (directory / "evictd-config/evictd.yaml").write_text(json.dumps(settings))
        with run_single_container(built, directory, services) as project:
            host = replace(project, tool=(*project.tool, "--profile=shop"))
            try:
                for service in order:
                    host.compose("up", "-d", service)
                host.compose("up", "-d", "proxy", "client")
                shop = ProxiedShop(host=host, read_notifications=read_notifications)
                shop.wait_for_answers()
                yield shop
            finally:
                host.compose("rm", "--stop", "--force", *services)


def _define_services(service_mib: int) -> dict[str, dict[str, Any]]:
    programs = {
        "web": (SERVER, "web", str(service_mib)),
        "api": (SERVER, "api", str(service_mib)),
        "job": (HOLD, "1"),
        "db": (GROWER,),
    }
    proxy = {
        "command": ["nginx"],
        "volumes": ["./nginx:/usr/sbin/nginx:ro", "./nginx.conf:/etc/nginx/nginx.conf:ro"],
        "tmpfs": ["/var/lib/nginx", "/var/log/nginx"],
    }
    return {
        "proxy": proxy,
        "client": {"command": ["python3", "-c", CLIENT], "volumes": ["./requests:/requests"]},
        **{name: {"command": ["python3", "-c", *words]} for name, words in programs.items()},
    }
