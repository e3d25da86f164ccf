"""Thirty deployments onto a disk that holds ten, on each image store. Needs root.

Real deployments are minutes apart. Here each one starts as soon as usage is below the high
threshold, and the grace period is shortened to match.
"""

import io
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.rigs.images.host import DISK_MIB, STORES, Host, run_host
from tests.rigs.images.registry import Registry, build_layer, run_registry

from lab.node import Node

pytestmark = pytest.mark.timeout(600, func_only=True)

DEPLOYMENTS = 30
TENTH = (DISK_MIB << 20) // 10
NEWEST = {"28", "29", "30"}


@pytest.fixture
def registry() -> Iterator[Registry]:
    with run_registry() as running:
        yield running


@pytest.fixture(params=STORES)
def store(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def host(store: str, registry: Registry, tmp_path: Path) -> Iterator[Host]:
    """Provide a host with a running database, a stopped job and an unused local image."""
    with run_host(store, registry, tmp_path) as running:
        for name in ("db", "job", "tool"):
            running.load(1024, f"local/{name}:{name}")
        running.start("db", "local/db:db")
        running.docker("create", "--volume=data:/data", "local/job:job", "true")
        yield running


def deploy(host: Host, node: Node, fetch: Callable[[int], str], high_percent: int) -> None:
    """Deploy every release, and check that cleanup made room without harming anything."""
    peak = 0
    for number in range(1, DEPLOYMENTS + 1):
        image = fetch(number)
        peak = max(peak, host.usage_percent())
        node.until("usage is below the threshold", lambda: host.usage_percent() < high_percent, 60)
        host.replace(number, image)
    assert high_percent <= peak < 100
    assert host.list_running() == ["db", f"web-{DEPLOYMENTS}"]
    assert host.list_tags() >= {"db", "job", "tool"}
    assert host.docker("volume", "ls", "--quiet").split() == ["data"]
    assert not node.subscriber.events("EvictionRequested")
    events = [event["data"] for event in node.subscriber.events("ImageGCFinished")]
    assert any(event["enough"] and event["freedBytes"] for event in events)
    assert not [event["errors"] for event in events if event["errors"]]
    print(f"peak {peak}%, {len(events)} collections, left: {sorted(host.list_tags())}")  # noqa: T201


def build(host: Host, name: str, size: int) -> str:
    context = host.directory / "context"
    with tarfile.open(fileobj=io.BytesIO(build_layer(size))) as layer:
        layer.extractall(context / "root", filter="tar")
    (context / "Dockerfile").write_text("FROM scratch\nCOPY root /\n")
    host.docker("build", "--quiet", f"--tag={name}", str(context))
    return name


def test_pulled_images_are_removed_least_recently_used_first(
    host: Host, store: str, registry: Registry
) -> None:
    size = TENTH * 3 // 4 if store == "containerd" else TENTH  # it also keeps compressed layers

    def pull(number: int) -> str:
        registry.publish(str(number), size)
        host.docker("pull", name := f"{registry.address}/shop/web:{number}")
        return name

    images = {"enabled": True, "unusedFor": "2s", "minimumAge": "2s"}
    with host.build_node(reclaim={"unusedImages": images}).run_single_process() as node:
        deploy(host, node, pull, 85)
    numbers = sorted(int(tag) for tag in host.list_tags() if tag.isdigit())
    assert numbers == list(range(DEPLOYMENTS + 1))[-max(len(numbers), 5) :]


@pytest.mark.parametrize("tag", ["{}", "latest"])
def test_local_builds_are_removed_by_name(host: Host, store: str, tag: str) -> None:
    """A build also stores its context and cache, so it needs more room than a pull."""
    size = TENTH // 2 if store == "containerd" else TENTH
    node = host.build_node(
        imageGCHighThresholdPercent=70,
        imageGCLowThresholdPercent=50,
        reclaim={
            "buildCache": {"unusedFor": "2s"},
            "unusedImages": {"enabled": True, "remove": ["shop/*"], "gracePeriod": "2s"},
        },
    )
    with node.run_single_process():
        deploy(host, node, lambda number: build(host, f"shop/web:{tag.format(number)}", size), 70)
    assert host.list_tags() >= ({"latest"} if tag == "latest" else NEWEST)


def test_full_disk_keeps_what_is_protected_and_says_why(host: Host, store: str) -> None:
    for tag in ("old", "twice", "shared", "new"):
        host.load(1 << 20, f"shop/web:{tag}")
        if tag in ("twice", "shared"):
            other = "shop/web:alias" if tag == "twice" else "backup:backup"
            host.docker("tag", f"shop/web:{tag}", other)
    host.docker("tag", "local/job:job", "shop/job:used")
    build(host, "built:built", 2 << 20)
    images = {"enabled": True, "remove": ["shop/*"], "keepNewest": 1, "gracePeriod": "0s"}
    reclaim = {"unusedImages": images, "buildCache": {"unusedFor": "24h"}}
    before = host.list_tags()
    for mode, removed in (("observe", set()), ("act", {"old", "twice", "alias"})):
        node = host.build_node(mode=mode, reclaim=reclaim)
        with node.run_single_process():
            (host.disk / "foreign").write_bytes(bytes(host.available_bytes() - TENTH // 4))
            events = node.subscriber.events
            node.until("images are collected", lambda events=events: events("ImageGCFinished"))
            message = events("ImageGCFinished")[0]["data"]["message"]
            node.until("rank lists what is kept", lambda node=node: "kept" in rank(node))
            for text in (message, rank(node)):
                assert "(add a pattern to reclaim.unusedImages.remove)" in text
                assert "further name that does not match" in text
                assert ("reclaim.buildCache.unusedFor" in text) == (store != "podman")
        assert before - host.list_tags() == removed
        (host.disk / "foreign").unlink()


def rank(node: Node) -> str:
    return node.call("rank").stdout


def test_image_pulled_by_digest_waits_for_its_container(host: Host, registry: Registry) -> None:
    """Such an image has no tag, so that a prune of dangling images could take it."""
    node = host.build_node(
        imageGCHighThresholdPercent=5,
        imageGCLowThresholdPercent=0,
        reclaim={"unusedImages": {"enabled": True, "remove": ["*/web"], "keepNewest": 0}},
    )
    name = f"{registry.address}/web@{registry.publish('unused', TENTH)}"

    def is_reported() -> bool:
        return any("GracePeriod" in str(item) for item in node.subscriber.events("ImageGCFinished"))

    with node.run_single_process():
        host.docker("pull", name)
        node.until("the image is kept", is_reported)
        host.docker("image", "inspect", name)
    node.settings["reclaim"]["unusedImages"]["gracePeriod"] = "0s"
    with host.build_node(**node.settings).run_single_process() as node:
        node.until("the image is removed", lambda: host.usage_percent() < 5)
