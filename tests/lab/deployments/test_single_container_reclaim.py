"""Log truncation and image cleanup in deploy/compose.single.yml, on an engine with a small disk."""

import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.compose_checkout import IDLE
from tests.lab.single_container import SingleContainer, run_single_container
from tests.rigs.images.host import Host, connect

from evictd.system.capabilities import CAP_SYS_PTRACE, read_capabilities
from lab.compose_stack import ComposeStack, build_stack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(600, func_only=True)

MIB = 1 << 20
STORES = {"classic": {}, "containerd": {"ENGINE_CONTAINERD_STORE": "1"}}
DISK_MIB = 2000
MANUAL = (ROOT / "docs/guides/image-cleanup.md").read_text()
CLEANUP_EXAMPLE = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", MANUAL, re.DOTALL)[0])
TRUNCATION = {"truncateLogs": {"enabled": True, "above": "20Mi"}}
FLOOD = "import time\nfor _ in range({}):\n print(('x' * 127 + '\\n') * 5000); time.sleep(0.1)"
"""Logs about the given number of MiB, at up to 10 MiB/s."""


@pytest.fixture(scope="module", params=STORES)
def built(request: pytest.FixtureRequest) -> Iterator[ComposeStack]:
    with make_engine(ENGINE_DATA_MIB=str(DISK_MIB), **STORES[request.param]) as engine:
        engine.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        yield build_stack(engine)


@pytest.fixture
def host(built: ComposeStack, tmp_path: Path) -> Iterator[Host]:
    connected = connect(built.engine, tmp_path)
    yield connected
    (connected.disk / "filler").unlink(missing_ok=True)


@pytest.fixture
def shop(built: ComposeStack, host: Host) -> Iterator[SingleContainer]:
    idle = {"image": built.engine.image, "entrypoint": ["sh", "-c", IDLE], "network_mode": "none"}
    services = {
        "proxy": idle | {"labels": {"evictd.protect": "true"}},
        "app": idle
        | {"labels": {"evictd.priority": "low"}, "logging": {"options": {"max-size": "1m"}}},
    }
    with run_single_container(built, host.directory, services) as project:
        yield project
        (host.disk / "filler").unlink(missing_ok=True)
    for image in host.docker("images", "--quiet", "shop/web").split():
        host.docker("rmi", "--force", image)


def reload_with(shop: SingleContainer, **settings: Any) -> None:
    document = {"mode": "act", "lastResort": "none", **settings}
    shop.configuration.write_text(yaml.safe_dump(document))
    assert "needs restart" not in shop.evictd("reload")


def leave_free(host: Host, size: int) -> None:
    with (host.disk / "filler").open("ab") as filler:
        os.posix_fallocate(filler.fileno(), filler.tell(), host.available_bytes() - size)


def log_from(shop: SingleContainer, container: str, script: str) -> None:
    command = ("sh", "-c", 'python3 -uc "$0" >/proc/1/fd/1', script)
    shop.engine.docker("exec", container, *command, seconds=120)


def run_doctor(shop: SingleContainer) -> str:
    return " ".join(shop.attempt("docker", "exec", "evictd", "evictd", "doctor").stdout.split())


def test_protected_log_is_truncated_on_a_full_disk(shop: SingleContainer, host: Host) -> None:
    reload_with(shop, reclaim=TRUNCATION)
    log_from(shop, "shop-proxy-1", FLOOD.format(40))
    followed = host.directory / "followed"
    follow = ("docker", "logs", "--follow", "--tail=0", "shop-proxy-1")
    with followed.open("wb") as output:
        follower = subprocess.Popen(follow, env=shop.engine.environment, stdout=output)
    try:
        leave_free(host, 0)
        shop.until("the log is truncated", lambda: host.available_bytes() > 30 * MIB)
        log_from(shop, "shop-proxy-1", "print('afterwards')")
        assert shop.engine.docker("logs", "shop-proxy-1") == "afterwards\n"
        shop.until("it is reported", lambda: "truncated the log of shop/proxy" in shop.read_log())
        if "containerd" not in host.docker("info", "--format={{.DriverStatus}}"):
            # Recent engines follow a truncated log only after the container's restart.
            shop.until("the follower continues", lambda: "afterwards" in followed.read_text())
    finally:
        follower.kill()
        follower.wait()
    shop.engine.docker("restart", "shop-proxy-1")
    assert shop.engine.docker("logs", "--tail=1", "shop-proxy-1") == "afterwards\n"
    directory = host.disk / "containers" / shop.inspect("proxy")["Id"]
    shop.engine.docker("rm", "--force", "shop-proxy-1")
    assert not directory.exists()


def test_keep_covers_every_replica_of_a_service(shop: SingleContainer, host: Host) -> None:
    replicas = ("shop-proxy-1", "shop-proxy-2")
    settings = {"enabled": True, "above": "1Mi", "keep": ["shop/proxy"]}
    malformed = {"enabled": True, "keep": ["a, b"]}
    reload_with(shop, reclaim={"truncateLogs": settings, "deadContainers": malformed})
    shop.evictd("wait")
    assert "reclaim.deadContainers is suspended" in shop.evictd("status")
    shop.compose("up", "-d", "--no-recreate", "--scale=proxy=2")
    options = ("--detach", "--name=chatty", "--network=none")
    shop.engine.docker("run", *options, shop.engine.image, "sh", "-c", IDLE)
    try:
        for container in (*replicas, "chatty"):
            log_from(shop, container, f"print('first')\n{FLOOD.format(4)}")
        leave_free(host, 50 * MIB)
        shop.until("a log is truncated", lambda: "truncated the log of _/chatty" in shop.read_log())
        assert shop.engine.docker("logs", "chatty") == ""
        for container in replicas:
            assert shop.engine.docker("logs", container).startswith("first\n")
    finally:
        shop.engine.docker("rm", "--force", "chatty")


def test_service_of_an_earlier_release_is_given_the_missing_lines(
    shop: SingleContainer, host: Host
) -> None:
    assert (
        "no log rotation for shop/proxy; "
        in shop.attempt("docker", "exec", "evictd", "evictd", "init").stderr
    )
    with shop.edit_service() as service:
        service["cap_add"].remove("SYS_PTRACE")
        service["volumes"].pop()
    reload_with(shop, reclaim=TRUNCATION)
    line = f"{shop.variables['DOCKER_CONTAINERS']}:/engine/containers"
    doctor = run_doctor(shop)
    assert "note log rotation no log rotation for shop/proxy impact" in doctor
    assert "problem log truncation" in doctor
    assert f"add `- {line}`" in doctor
    assert "add `SYS_PTRACE` to the `cap_add` line" in doctor
    leave_free(host, 50 * MIB)
    shop.until("the step gives the remedy", lambda: f"add `- {line}`" in shop.read_log())

    (host.disk / "filler").unlink()
    with shop.edit_service() as service:
        service["cap_add"].append("SYS_PTRACE")
        service["volumes"].append(line)
    doctor = run_doctor(shop)
    assert "ok log truncation" in doctor
    assert "ok deleted files" in doctor
    process = shop.inspect("evictd")["State"]["Pid"]
    assert (read_capabilities(Path(f"/proc/{process}")) or 0) >> CAP_SYS_PTRACE & 1


def test_dangling_images_are_deleted_on_a_disk_that_starts_91_percent_full(
    shop: SingleContainer, host: Host
) -> None:
    host.load(30 * MIB)
    [dangling] = host.docker("images", "--quiet", "--filter=dangling=true").split()
    leave_free(host, free := DISK_MIB * MIB * 9 // 100)
    reload_with(shop)
    named = f"deleted the dangling image sha256:{dangling};"
    shop.until("the image is named", lambda: named in shop.read_log())
    assert host.available_bytes() > free + 20 * MIB


def build_release(host: Host, number: int, size: int) -> str:
    context = host.directory / "context"
    context.mkdir(exist_ok=True)
    (context / "bundle").write_bytes(os.urandom(size))
    (context / "Dockerfile").write_text("FROM scratch\nCOPY bundle /\n")
    host.docker("buildx", "build", "--quiet", f"--tag=shop/web:{number}", str(context))
    return f"shop/web:{number}"


def test_manuals_example_frees_the_space_of_releases_after_their_grace_period(
    shop: SingleContainer, host: Host
) -> None:
    size = 20 * MIB
    for number in range(1, 7):
        build_release(host, number, size)
    built_seconds = time.monotonic()
    for number in range(7, 10):
        build_release(host, number, size)
    leave_free(host, size)
    reload_with(shop, **CLEANUP_EXAMPLE)
    shop.until("the cache is pruned", lambda: "build cache record" in shop.read_log())
    # The log is polled, since the containerd store fails to list images while it deletes one.
    named = r"deleted the images? shop/web:1\b.*; reclaimed [\d.]+Mi"
    shop.until("a release is deleted", lambda: re.search(named, shop.read_log()), seconds=90)
    assert time.monotonic() - built_seconds >= 30
    shop.until("their space is free", lambda: host.available_bytes() >= 7 * size)
    assert host.list_tags() >= {"7", "8", "9"}
    assert "1" not in host.list_tags()
