"""One installation keeps protecting a host whose projects change, although its file never does."""

import json
import re
import shlex
import time
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from tests.lab.accounts import Account
from tests.lab.compose_checkout import CANDIDATE
from tests.lab.installer import SHOP, Operator, load_built_image, prepare_account

from lab import servers
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, DockerEngine, run_builder

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500, func_only=True)]

SHOP_PORT = 8001
PHOTOS_PORT = 8002
SERVER = """
import os, signal, socket, threading, time, uuid
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
answer = f"HTTP/1.0 200 OK\\r\\n\\r\\n{os.environ['RELEASE']} {uuid.uuid4()}".encode()
server = socket.create_server(("", 8000))
def leak():
    held = [time.sleep(0.1) or b"x" * (mib << 20) for mib in [20] * 48 + [4] * 256]
while True:
    with server.accept()[0] as connection:
        if b"/leak" in connection.recv(4096):
            threading.Thread(target=leak).start()
        connection.sendall(answer)
"""
"""Answers with its release and run. After `GET /leak`, it leaks 960Mi, and then 40Mi/s."""
NGINX = "daemon off; events {} http { server { location / { proxy_pass http://app:8000; } } }"
APP = {"image": "app:1", "command": ["python3", "-c", SERVER]}
DATABASE = {
    "image": "postgres:lab",
    "user": "postgres",
    "command": ["postgres", "-D", "/data", "-F"],
    "stop_signal": "SIGINT",
}
PROXY = {
    "image": "nginx:lab",
    "command": ["sh", "-c", f"echo '{NGINX}' >/etc/nginx/nginx.conf && exec nginx"],
    "ports": [f"127.0.0.1:{SHOP_PORT}:80"],
}
PHOTOS = APP | {"ports": [f"127.0.0.1:{PHOTOS_PORT}:8000"]}
EXPECTED_AFTER_A_LEAK = {"Recovering"}


@pytest.fixture
def operator(recent_engine: DockerEngine) -> Iterator[Operator]:
    engine = recent_engine
    load_built_image(engine)
    with run_builder() as builder:
        servers.build_servers(builder)
        copy = f"docker save {servers.IMAGE} | docker --host {shlex.quote(engine.host)} load"
        builder.run("sh", "-c", copy, seconds=PREPARATION_SECONDS)
    for name in ("postgres:lab", "nginx:lab"):
        engine.docker("tag", servers.IMAGE, name)
    with prepare_account(engine, Account.DOCKER_GROUP) as operator:
        engine.docker("rm", "--force", *SHOP)
        yield operator


def build_release(operator: Operator, number: int) -> None:
    dockerfile = f"FROM {operator.host.engine.image}\nENV RELEASE={number}\n"
    operator.run(f"docker build --tag app:{number} -", dockerfile)


def deploy(operator: Operator, project: str, **services: dict[str, Any]) -> None:
    services = {name: keys | {"restart": "unless-stopped"} for name, keys in services.items()}
    script = f"mkdir -p ~/{project}; cd ~/{project}; cat >compose.yml; docker compose up --detach"
    operator.run(script, yaml.safe_dump({"services": services}))


def wait_for_output(operator: Operator, script: str, other_than: str = "") -> str:
    def read() -> str:
        result = operator.attempt(f"{script} || {{ sleep 1; false; }}")
        return "" if result.returncode or result.stdout == other_than else result.stdout

    operator.host.until(f"{script} gives a new answer", read, seconds=120)
    return read()


def list_problems(operator: Operator) -> list[dict[str, Any]]:
    return list(json.loads(operator.host.evictd("get", "problems", "--output=json")))


def describe_others(operator: Operator, container: str) -> dict[str, str]:
    """Return the start of each other container. A crash of PostgreSQL replaces its checkpointer."""
    names = set(operator.run("docker ps --all --format '{{.Names}}'").split()) - {container}
    runs = {
        name: operator.inspect("{{.State.Status}} {{.State.StartedAt}}", name) for name in names
    }
    query = "select backend_start from pg_stat_activity where backend_type = 'checkpointer'"
    for name in (name for name in names if "-db-" in name):
        runs[name] += wait_for_output(operator, f'docker exec {name} psql -Atc "{query}"')
    return runs


def check_leak(operator: Operator, name: str, port: int, *, is_listed: bool = False) -> str:
    """Check that evictd restarts a leaking service and nothing else. Return its new answer."""
    host, container = operator.host, f"{name.replace('/', '-')}-1"
    fetch = f"curl --silent --fail --max-time 2 http://127.0.0.1:{port}/"
    answer = wait_for_output(operator, fetch)
    others, log = describe_others(operator, container), host.read_log()
    assert [item for item in list_problems(operator) if item["severity"] == "urgent"] == []

    began = time.time()
    operator.run(f"{fetch}leak")
    answer = wait_for_output(operator, f"sleep 1; {fetch}", other_than=answer)
    assert operator.inspect("{{.RestartCount}}", container) == "0", host.read_log()
    host.until(
        "no problem outlasts the restart",
        lambda: {item["code"] for item in list_problems(operator)} <= EXPECTED_AFTER_A_LEAK,
        seconds=90,
    )
    log = host.read_log().removeprefix(log)
    assert re.findall(r"(?:Evicted|Restarting): .*?(\S+) was evicted", log) == [name], log
    assert ("covered automatically" in log) != is_listed, log
    # The engine knows its own kills. The log also has those of other tests on the same kernel.
    kills = f"docker events --filter event=oom --since {began} --until {time.time()}"
    assert not operator.run(kills), log
    assert describe_others(operator, container) == others
    operator.run("evictd status --check")
    return answer


def test_one_installation_follows_the_host(operator: Operator) -> None:
    host = operator.host
    build_release(operator, 1)
    deploy(operator, "shop", app=APP, db=DATABASE, proxy=PROXY | {"depends_on": ["app"]})
    summary = operator.run("./install")
    assert "later containers (candidates: auto)" in summary
    assert re.search(r"Reloaded if needed: +shop/proxy \(its reloadCommand", summary), summary
    operator.run("./install --act")
    files, installed = operator.read_files(), operator.inspect("{{.Id}}")
    check_leak(operator, "shop/app", SHOP_PORT, is_listed=True)

    deploy(operator, "photos", server=PHOTOS, db=DATABASE)
    check_leak(operator, "photos/server", PHOTOS_PORT)

    operator.run("docker compose -p shop down; mv ~/shop ~/store; cd ~/store; docker compose up -d")
    check_leak(operator, "store/app", SHOP_PORT)

    build_release(operator, 2)
    deploy(operator, "photos", server=PHOTOS | {"image": "app:2"}, db=DATABASE)
    assert check_leak(operator, "photos/server", PHOTOS_PORT).startswith("2 ")

    operator.run("docker system prune --all --volumes --force")
    check_leak(operator, "store/app", SHOP_PORT)

    host.engine.run(str(ENGINE_SCRIPT), "relaunch", seconds=120)
    wait_for_output(operator, "evictd wait")
    operator.run(f"docker run --detach --init --name job {CANDIDATE} app:2 sleep 900")
    check_leak(operator, "photos/server", PHOTOS_PORT)

    # The list must also show a service that really is down.
    operator.run("evictd request --wait _/job")
    host.until(
        "the stopped service is listed",
        lambda: (
            ("Stopped", "_/job") in {(p["code"], p["subject"]) for p in list_problems(operator)}
        ),
    )
    assert (operator.read_files(), operator.inspect("{{.Id}}")) == (files, installed)
