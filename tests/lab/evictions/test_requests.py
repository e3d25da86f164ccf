"""Requests, withdrawals and drains, with the single container on a recent engine."""

import json
import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.lab.notification_receiver import receive_notifications
from tests.lab.single_container import run_single_container

from lab.compose_stack import build_stack

pytestmark = pytest.mark.timeout(600, func_only=True)

SERVER = """
import os, signal, socket, time
def stop(*_):
    open("/shared/stopping", "w").close()
    server.close()
    while os.path.exists("/shared/linger"):
        time.sleep(0.1)
    os._exit(0)
signal.signal(signal.SIGTERM, stop)
while os.path.exists("/shared/broken"):
    time.sleep(0.1)
server = socket.create_server(("", 8000))
while True:
    try:
        with server.accept()[0] as connection:
            connection.recv(4096)
            connection.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\nok")
    except OSError:
        pass
"""
CLIENT = """
import time, urllib.request
log = open("/shared/requests", "a")
while True:
    try:
        answer = urllib.request.urlopen("http://proxy/", timeout=10).read().decode()
    except OSError:
        answer = "failed"
    print(answer, file=log, flush=True)
    time.sleep(0.05)
"""
NGINX = """daemon off; events {}
http { access_log off; proxy_connect_timeout 500ms;
    server { location / { proxy_pass http://web:8000; } } }
"""
WEB = {
    "command": ["python3", "-c", SERVER],
    "stop_grace_period": "120s",
    "restart": "unless-stopped",
    "healthcheck": {
        "test": ["CMD", "bash", "-c", ": </dev/tcp/127.0.0.1/8000"],
        "interval": "2s",
        "retries": 100,
    },
}
REPLICAS = ("web-1", "web-2", "web-3")
STUBBORN = {"command": ["sleep", "900"], "init": False, "stop_grace_period": "1s"}
PAUSE = "cd /shared; echo pause >>log; until [ -e done ]; do sleep 0.2; done; echo end >>log"


@pytest.fixture(scope="module")
def built(recent_engine):
    return build_stack(recent_engine)


class Shop:
    def __init__(self, host, read_notifications):
        self.host, self.read_notifications = host, read_notifications
        self.shared, self.until, self.docker = host.checkout, host.until, host.engine.docker

    def run(self, *arguments, code=0):
        """Run a command of evictd, and return all of its output."""
        script = 'evictd "$@" 2>&1; echo "exit code $?"'
        output = self.docker("exec", "evictd", "sh", "-c", script, "-", *arguments, seconds=300)
        assert output.endswith(f"exit code {code}\n"), output + self.host.read_log()
        return output

    def start(self, *arguments):
        script = 'echo $$ >/tmp/pid; exec evictd "$@"'
        self.docker("exec", "--detach", "evictd", "sh", "-c", script, "-", *arguments)

    def state(self, name):
        return json.loads(self.docker("inspect", f"shop-{name}"))[0]["State"]

    def list_starts(self):
        return [self.state(name)["StartedAt"] for name in REPLICAS]

    def read(self, name):
        path = self.shared / name
        return path.read_text().split() if path.exists() else []

    def wait_for_notification(self, text):
        self.until(f"{text!r} is sent", lambda: text in self.read_notifications(), seconds=150)

    def wait_until_observed(self, *names):
        def is_observed():
            pods = json.loads(self.host.evictd("get", "workloads", "-o", "json"))
            return {pod.get("name") for pod in pods if pod.get("ready", True)} >= set(names)

        self.until("the workloads are ready", is_observed)


@contextmanager
def run_shop(built, directory, services, **settings):
    common = {"image": built.engine.image, "init": True, "volumes": [".:/shared"]}
    with receive_notifications(directory / "notifications", built) as (url, read_notifications):
        settings |= {
            "node": "vps",
            "mode": "act",
            "lastResort": "none",
            "notifications": {"urls": [url]},
            "workloads": {"shop/proxy": {"protect": True}, "shop/*": {}},
        }
        (directory / "evictd-config").mkdir()
        (directory / "evictd-config/evictd.yaml").write_text(json.dumps(settings))
        defined = {name: common | keys for name, keys in services.items()}
        with run_single_container(built, directory, defined) as host:
            try:
                yield Shop(host, read_notifications)
            finally:
                (directory / "linger").unlink(missing_ok=True)


@pytest.fixture
def replicas(built, tmp_path):
    shutil.copy("/usr/sbin/nginx", tmp_path)
    (tmp_path / "nginx.conf").write_text(NGINX)
    proxy = {
        "command": ["/shared/nginx", "-c", "/shared/nginx.conf"],
        "tmpfs": ["/var/lib/nginx", "/var/log/nginx"],
        "depends_on": {"web": {"condition": "service_healthy"}},
    }
    client = {"command": ["python3", "-c", CLIENT], "depends_on": ["proxy"]}
    services = {"web": WEB | {"scale": 3}, "proxy": proxy, "client": client}
    with run_shop(built, tmp_path, services) as shop:
        shop.until("the proxy answers", lambda: "ok" in shop.read("requests"))
        shop.wait_until_observed(*REPLICAS)
        (tmp_path / "requests").write_text("")
        yield shop


def test_restart_loses_no_request_and_ends_at_a_broken_replica(replicas):
    shop = replicas
    for _ in range(2):
        before = shop.list_starts()
        assert "warning" not in shop.run("request", "shop/web", "--restart", "--strict")
        assert set(shop.list_starts()).isdisjoint(before)
    assert shop.run("history").count("Restarted") == 6

    before = shop.list_starts()
    (shop.shared / "broken").touch()
    output = shop.run("request", "web", "--restart", "--ready-timeout=15s", code=1)
    assert "shop/web-1 is not ready after 15s" in output
    assert "not restarted: shop/web-2, shop/web-3" in output
    assert shop.list_starts()[1:] == before[1:]
    assert "is protected" in shop.run("request", "proxy", "--restart", code=1)
    assert set(shop.read("requests")) == {"ok"}


@pytest.mark.parametrize("victim", ["command", "evictd", "evictd, until the replica has exited"])
def test_kill_during_a_restart_leaves_no_replica_stopped(replicas, victim):
    shop, before = replicas, replicas.list_starts()
    (shop.shared / "linger").touch()
    shop.start("request", "shop/web", "--restart")
    shop.until("the first replica has got SIGTERM", (shop.shared / "stopping").exists)
    if victim == "command":
        shop.docker("exec", "evictd", "sh", "-c", "kill -KILL $(cat /tmp/pid)")
    else:
        shop.docker("kill", "evictd")
    if victim == "evictd":
        shop.host.restart()
    (shop.shared / "linger").unlink()
    if victim.endswith("exited"):
        shop.until("the replica has exited", lambda: not shop.state("web-1")["Running"])
        shop.host.restart()
    shop.until("the replica has started again", lambda: shop.list_starts()[0] != before[0])
    shop.wait_until_observed(*REPLICAS)
    assert all(shop.state(name)["Running"] for name in REPLICAS)
    assert "Restarted" in shop.run("history")
    assert set(shop.read("requests")) == {"ok"}


def test_undo_follows_the_original_command(built, tmp_path):
    responder = {
        "name": "acme.io/pause",
        "exec": ["sh", "-c", PAUSE],
        "undo": ["sh", "-c", "echo undo >>/shared/log"],
        "selector": {},
    }
    with run_shop(built, tmp_path, {"web": WEB}, responders=[responder]) as shop:
        for outage in ("none", "restart after the withdrawal", "crash before it"):
            shop.start("request", "web", "--wait")
            shop.until("the worker is paused", lambda: shop.read("log") == ["pause"])
            if outage.startswith("crash"):
                shop.docker("kill", "evictd")
                shop.host.restart()
            assert "canceled; shop/web keeps running" in shop.run("withdraw", "web")
            if outage.startswith("restart"):
                shop.host.restart()
            assert set(shop.read("log")) == {"pause"}
            (tmp_path / "done").touch()
            shop.until("it is undone", lambda: "undo" in shop.read("log"))
            assert shop.read("log")[-2:] == ["end", "undo"], outage
            for name in ("done", "log"):
                (tmp_path / name).unlink()

        assert shop.run("history").count("Canceled") == 3
        for name in ("done", "linger"):
            (tmp_path / name).touch()
        shop.run("request", "web")
        shop.until("it has got SIGTERM", (tmp_path / "stopping").exists)
        assert "continues: it has already been told to stop" in shop.run("withdraw", "web")
        assert shop.read("log") == ["pause", "end"]


def test_killed_workload_is_reported_everywhere(built, tmp_path):
    with run_shop(built, tmp_path, {"job": STUBBORN}) as shop:
        assert "it had to be killed" in shop.run("request", "job", "--wait")
        assert "Evicted (it had to be killed)" in shop.run("history")
        shop.wait_for_notification("It had to be killed")

        options = ("--rm", "--name=once", "--stop-timeout=1", "--label=evictd.protect=false")
        shop.docker("run", "--detach", *options, built.engine.image, "sleep", "300")
        shop.wait_until_observed("once")
        assert "cannot be restarted" in shop.run("request", "once", "--restart", code=1)
        assert "it had to be killed" in shop.run("request", "once", "--strict", code=7)


def test_failed_start_names_the_error(built, tmp_path):
    program = shutil.copy("/bin/sleep", tmp_path)
    with run_shop(
        built, tmp_path, {"job": STUBBORN | {"command": ["/shared/sleep", "900"]}}
    ) as shop:
        Path(program).chmod(0o644)
        output = shop.run("request", "job", "--restart", code=1)
        assert "without a health check" in output
        assert "permission denied" in output
        assert "permission denied" in shop.run("status")
        shop.wait_for_notification("shop/job failed to start")


def test_drain_sends_one_summary_and_outlasts_a_restart(built, tmp_path):
    services = {"web": WEB, "job": STUBBORN | {"depends_on": ["web"]}, "proxy": STUBBORN}
    with run_shop(built, tmp_path, services) as shop:
        shop.wait_until_observed(*services)
        hint = shop.run("drain", "--reason", "new kernel", code=2)
        assert "evictd drain --node vps --reason 'new kernel'" in hint
        output = shop.run("drain", "--node=vps", "--reason=new kernel", "--strict", code=7)
        assert "work may have been lost in shop/job" in output
        shop.wait_for_notification("The drain stopped shop/job and shop/web")
        assert shop.read_notifications().count("shop/web") == 1
        assert shop.state("proxy-1")["Running"]

        shop.host.restart()
        assert 'shop/job, shop/web are stopped for "new kernel"' in shop.run("status")
        shop.run("restore", "--all", "--node", "vps")
        assert "drained" not in shop.run("status")
