"""The shipped deployments on a host whose containerd, data root and database have a disk each."""

import json
import os
import re
import subprocess
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest
import yaml
from playwright.sync_api import expect
from tests.lab.browser import (
    check_layout,
    expected_errors,
    forbid_blocking_calls,
    launch_beside_engine,
    page,
    panel,
)
from tests.lab.compose_checkout import CANDIDATE, run_on_host, run_stack
from tests.lab.projects import service
from tests.lab.single_container import SINGLE, run_single_container
from tests.lab.small_disk import SmallDisk, create_image
from tests.rigs.images.host import connect
from tests.rigs.images.registry import build_layer

from lab.compose_stack import build_stack
from lab.docker_engine import AS_BUILT, ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine

__all__ = ["expected_errors", "forbid_blocking_calls", "page"]

pytestmark = pytest.mark.timeout(600, func_only=True)

MIB = 1 << 20
SETTINGS = {
    "mode": "act",
    "lastResort": "none",
    "reclaim": {
        "danglingImages": {"gracePeriod": "1s"},
        "truncateLogs": {"enabled": True, "above": "20Mi"},
    },
    "sources": {"fileSystems": {"exclude": ["/"]}},  # other tests write to it
}
DATABASE = """
import sqlite3, time
database = sqlite3.connect("/data/shop.db", isolation_level=None)
database.execute("create table orders (body)")
try:
    for _ in range(400):
        database.execute("insert into orders values (zeroblob(512 * 1024))")
        time.sleep(0.25)
except sqlite3.OperationalError:
    open("/data/failed", "w")
"""
"""Adds up to 2Mi a second, until its disk is full."""
FLOOD = """
import os, time
for _ in range(650):
    os.write(1, (b"x" * 4095 + b"\\n") * 100)
    with open("/data/probe", "wb") as probe:
        probe.write(bytes(1 << 20))
    time.sleep(0.1)
"""
"""Logs 250Mi at 4Mi a second, and fails if its volume has no room."""


@pytest.fixture(scope="module")
def engine():
    sizes = {"ENGINE_DATA_MIB": "1500", "ENGINE_CONTAINERD_MIB": "3000", "ENGINE_CAP_MIB": "3072"}
    with make_engine(**sizes) as split:
        split.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        yield split


@pytest.fixture(scope="module")
def browser(engine, tmp_path_factory):
    with launch_beside_engine(engine, tmp_path_factory.mktemp("browser")) as chromium:
        yield chromium


@pytest.fixture
def host(engine, tmp_path):
    connected = connect(engine, tmp_path)
    yield connected
    (connected.disk / "filler").unlink(missing_ok=True)


def find_disk(engine, path):
    return SmallDisk(path=path, holder=int((engine.socket.parent / "dockerd.pid").read_text()))


@contextmanager
def mount(disk, *arguments, **options):
    disk.path.mkdir(parents=True)
    subprocess.run([*disk.beside, "mount", "-ic", *arguments, disk.path], check=True, **options)
    try:
        yield disk
    finally:
        subprocess.run([*disk.beside, "umount", "-icl", disk.path], check=True)


@pytest.fixture
def disk(engine, tmp_path):
    create_image(tmp_path / "image", 160, 2000)
    with mount(find_disk(engine, tmp_path / "Data.1"), "-oloop", tmp_path / "image") as mounted:
        yield mounted


@pytest.fixture
def hung_share(engine, tmp_path):
    """A FUSE mount without a server, on which every access blocks."""
    with Path("/dev/fuse").open("r+b", buffering=0) as device:
        options = f"-ofd={device.fileno()},rootmode=40000,user_id=0,group_id=0"
        share = find_disk(engine, tmp_path / "shares/nas")
        with mount(share, "-tfuse", options, "nas", pass_fds=[device.fileno()]):
            yield share.path
            device.close()


@contextmanager
def run_single(engine, directory, **services):
    """containerd's directory stands in for `/var/lib`, which is the default of nodefs."""
    (directory / "evictd-config").mkdir()
    (directory / "evictd-config/evictd.yaml").write_text(yaml.safe_dump(SETTINGS))
    evictd = yaml.safe_load(SINGLE.read_text())["services"]["evictd"]
    evictd["environment"]["EVICTD_FOLDER"] = str(engine.containerd_root)
    with run_single_container(
        build_stack(engine), directory, services | {"evictd": evictd}
    ) as shop:
        yield shop


def leave_free(directory, size):
    stats = os.statvfs(directory)
    with (directory / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, stats.f_bavail * stats.f_frsize - size)


@pytest.fixture
def has_dangling_image(engine, tmp_path):
    (tmp_path / "layer.tar").write_bytes(build_layer(5 * MIB))
    image = engine.docker("import", AS_BUILT, str(tmp_path / "layer.tar")).strip()
    list_images = partial(engine.docker, "images", "--all", "--quiet", "--no-trunc")

    def is_listed():
        with suppress(AssertionError):  # The containerd store can fail a listing during a deletion.
            return image in list_images()
        return image in list_images()

    return is_listed


def list_disks(shop):
    return run_on_host(shop, "docker exec evictd evictd get disk 2>&1")


def run_doctor(shop):
    return " ".join(shop.attempt("docker", "exec", "evictd", "evictd", "doctor").stdout.split())


def test_database_is_named_in_time_and_stopped_only_with_a_threshold(
    engine, disk, hung_share, has_dangling_image, page
):
    volumes = [f"{disk.path}:/data", f"{hung_share.parent}:/shares"]
    database = service(engine, 1, volumes=volumes, labels={"evictd.priority": "low"}, scale=2)
    with run_single(engine, disk.path.parent, db=database) as shop:
        doctor = run_doctor(shop)
        assert f"note data disk {disk.path} (device" in doctor
        assert f"{hung_share} is not watched" in doctor
        assert "ok image file system" in doctor
        idle = f"so that it can sleep: {disk.path}"
        shop.until("it is listed", lambda: idle in list_disks(shop))

        engine.docker("exec", "--detach", "shop-db-2", "python3", "-c", DATABASE)
        warning = f"shop/db-2 is filling the disk at {disk.path}"
        shop.until("the database is named", lambda: warning in shop.read_log(), seconds=150)
        assert not (disk.files / "failed").exists(), "a write has failed already"
        shop.until("a write fails", (disk.files / "failed").exists, seconds=150)
        disk.break_with("space")  # takes what the rollback has freed
        shop.until("it is full", lambda: f"at {disk.path} is full" in shop.read_log(), seconds=150)
        full = f"urgent:      the disk at {disk.path} is full"
        shop.until("status says so", lambda: full in shop.evictd("status"))
        assert f"bind mount {disk.path} (shop/db-1 and others)" in list_disks(shop)
        metrics = shop.call_gateway("/metrics")
        assert re.search(r"evictd_signal_available_bytes\{.*Data%2E1.available", metrics)
        page.goto(shop.evictd("sign-in").strip())
        expect(panel(page, "Disk usage")).to_contain_text(f"What uses the disk at {disk.path}")
        health = panel(page, "Health")
        expect(health).to_contain_text(f"Needs attentionUrgent: The disk at {disk.path} is full")
        expect(health).not_to_contain_text("Running low")  # It would repeat the urgent problem.
        check_layout(page, "data-disk")
        assert "Evict" not in shop.read_log()

        for file in (*disk.files.glob("shop.db*"), disk.files / "failed"):
            file.unlink()
        disk.repair()
        shop.configure(**yaml.safe_load(re.search("`(thresholds: .*?)`", doctor)[1]))
        shop.evictd("reload")
        engine.docker("exec", "--detach", "shop-db-2", "python3", "-c", DATABASE)
        shop.until("it is stopped", lambda: "db-2 was evicted" in shop.read_log(), seconds=150)
        assert not (disk.files / "failed").exists(), shop.read_log()
        assert json.loads(engine.docker("inspect", "shop-db-1"))[0]["State"]["Running"]
        assert has_dangling_image()
        ranked_by = panel(page, "Workloads").get_by_role("button", pressed=True)
        expect(ranked_by).to_have_text(f"Disk at {disk.path}")
        check_layout(page, "data-disk-stopped")
        page.goto("about:blank")

        shop.configure(thresholds=[], sources={"fileSystems": {"exclude": ["/", str(disk.path)]}})
        shop.restart()
        assert f"ok data disk {disk.path} is not watched" in run_doctor(shop)
        shop.until("it is left out", lambda: str(disk.path) not in list_disks(shop))


@contextmanager
def run_workers(engine, factory):
    """Run docker-compose.yml, with the volume that truncation needs."""
    with run_stack(engine, factory, **SETTINGS, mergeDefaultEvictionSettings=True) as stack:
        stack.variables["EVICTD_FOLDER"] = str(engine.containerd_root)
        file = stack.checkout / stack.files[0]
        document = yaml.safe_load(file.read_text())
        logs = f"{engine.environment['DOCKER_CONTAINERS']}:/engine/containers"
        document["services"]["responder"]["volumes"].append(logs)
        file.write_text(yaml.safe_dump(document))
        stack.start()
        stack.wait_until_healthy()
        yield stack


@pytest.mark.parametrize("is_single", [True, False], ids=["single", "workers"])
def test_each_disk_gets_the_steps_that_free_it(
    engine, host, tmp_path_factory, has_dangling_image, is_single
):
    images = find_disk(engine, engine.containerd_root).files
    running = (
        run_single(engine, host.directory) if is_single else run_workers(engine, tmp_path_factory)
    )
    with running as stack:
        leave_free(host.disk, 190 * MIB)
        options = ("--detach", "--name=web", "--network=none", "--volume=/data", CANDIDATE)
        engine.docker("run", *options, engine.image, "python3", "-c", FLOOD)
        try:
            assert engine.docker("wait", "web", seconds=300) == "0\n"
            assert has_dangling_image()
            leave_free(images, 200 * MIB)
            stack.until("the image is deleted", lambda: not has_dangling_image(), seconds=120)
        finally:
            (images / "filler").unlink(missing_ok=True)
            engine.docker("rm", "--force", "--volumes", "web")
