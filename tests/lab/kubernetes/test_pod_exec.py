"""`exec` responders through a real API server, which forwards them to a mock kubelet."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from tests import waiting
from tests.unit.responder.factories import make_work

from evictd.core.errors import HostError, PeerError
from evictd.workers.responder.hooks.command_hook import LINE_BYTES_MAX
from evictd.workers.responder.hooks.from_config import build_responders
from evictd.workers.responder.hooks.pod_exec import PodCommand
from evictd_schemas import (
    Eviction,
    EvictionSpec,
    EvictionStatus,
    Metadata,
    PodTarget,
    ResponderStatus,
    Target,
)
from evictd_schemas.configuration import ConfiguredResponder
from evictd_schemas.sources import KubernetesSource
from lab.kubernetes.control_plane import PERMISSIONS, ControlPlane, Namespace
from lab.kubernetes.mock_kubelet import MockKubelet, run_mock_kubelet

pytestmark = pytest.mark.timeout(400, func_only=True)

ENDLESS = "while echo working; do sleep 0.1; done"


@pytest.fixture
def forbid_blocking_calls() -> None:
    """Allow blocking calls: the tests change the cluster synchronously."""


@dataclass(frozen=True)
class Node:
    namespace: Namespace
    kubelet: MockKubelet
    kubeconfig: Path
    uid: str
    """The UID of the pod `web`."""

    async def respond(
        self, *command: str, pod: str = "web", uid: str = "", dry_run: bool = False, **entry: Any
    ) -> str | None:
        settings = KubernetesSource(enabled=True, kubeconfig=str(self.kubeconfig))
        configured = ConfiguredResponder(name="acme.io/drain", exec=command, **entry)
        (responder,) = build_responders([configured], None, settings)
        work = make_work(pod)
        work.eviction = Eviction(
            metadata=Metadata(namespace=self.namespace.name, name="pod-1"),
            spec=EvictionSpec(target=Target(pod=PodTarget(name=pod, uid=uid or self.uid))),
            status=EvictionStatus(dry_run=dry_run),
        )
        return await responder.respond(work)


@pytest.fixture(scope="module")
def node(control_plane: ControlPlane) -> Iterator[Node]:
    namespace = Namespace(control_plane)
    kubeconfig = namespace.create_account({**PERMISSIONS, "pods/exec": ["get", "create"]})
    uid = namespace.create_pod("web")
    namespace.set_status("web", containerStatuses=[{"name": "main", "containerID": "cri://c0de"}])
    with run_mock_kubelet(control_plane, namespace.name) as kubelet:
        kubelet.register()
        yield Node(namespace, kubelet, kubeconfig, uid)


async def test_command_gets_its_arguments_and_variables(node: Node) -> None:
    script = 'echo "$EVICTION_POD $EVICTION_CONTAINER_NAME $EVICTION_CONTAINER_ID"'
    assert await node.respond("sh", "-c", script) == "web main c0de"
    assert await node.respond("echo", "$HOME; ü", "", "a&b=+") == "$HOME; ü  a&b=+"


async def test_output_is_bounded(node: Node) -> None:
    script = "seq 500000; head -c 5000000 /dev/zero | tr '\\0' x"
    assert await node.respond("sh", "-c", script) == "x" * LINE_BYTES_MAX


async def test_failures_name_their_cause(node: Node) -> None:
    with pytest.raises(HostError, match="sh exited with 3: disk full"):
        await node.respond("sh", "-c", "echo disk full >&2; exit 3")
    with pytest.raises(HostError, match=r"exited with 127: .*No such file"):
        await node.respond("no-such-program")
    with pytest.raises(TimeoutError, match="timed out after 1 s"):
        await node.respond("sh", "-c", ENDLESS, timeout_seconds=1)
    with pytest.raises(PeerError, match="ended before the command's exit status"):
        await node.respond("sh", "-c", "kill -KILL $$")
    with pytest.raises(HostError, match="has no running container with UID"):
        await node.respond("true", uid="predecessor")


async def test_cancellation_detaches(node: Node, tmp_path: Path) -> None:
    started, detached = tmp_path / "started", tmp_path / "detached"
    script = f"trap '' PIPE; touch {started}; {ENDLESS}; touch {detached}"
    task = asyncio.create_task(node.respond("sh", "-c", script))
    await waiting.until(started.exists)
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()
    await waiting.until(detached.exists)


async def test_container_is_selected_as_by_kubectl(node: Node) -> None:
    containers = [{"name": name, "image": "app"} for name in ("proxy", "app")]
    annotations = {"kubectl.kubernetes.io/default-container": "app"}
    plain = node.namespace.create_pod("plain", containers=containers)
    marked = node.namespace.create_pod(
        "marked", {"annotations": annotations}, containers=containers
    )
    command = ("printenv", "CONTAINER")
    assert await node.respond(*command, pod="plain", uid=plain) == "proxy"
    assert await node.respond(*command, pod="marked", uid=marked) == "app"
    assert await node.respond(*command, pod="marked", uid=marked, container="proxy") == "proxy"
    with pytest.raises(HostError, match="has no container 'db'; it has main"):
        await node.respond(*command, container="db")


async def test_image_without_env(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node.kubelet, "search_path", "/nonexistent")
    assert await node.respond("/bin/echo", "saved") == "saved"
    with pytest.raises(HostError, match="cannot set EVICTION_DRY_RUN"):
        await node.respond("/bin/echo", dry_run=True)
    with pytest.raises(PeerError, match="redis-cli: executable file not found"):
        await node.respond("redis-cli")


async def test_missing_permission_is_named(node: Node) -> None:
    kubeconfig = Namespace(node.namespace.cluster).create_account()
    with pytest.raises(PeerError, match=r"cannot get pods/exec: HTTP 403: .* is forbidden"):
        await Node(node.namespace, node.kubelet, kubeconfig, node.uid).respond("true")


async def test_command_is_followed_past_its_timeout_for_an_undo(node: Node, tmp_path: Path) -> None:
    settings = KubernetesSource(enabled=True, kubeconfig=str(node.kubeconfig))
    script = ("sh", "-c", f"until [ -e '{tmp_path}/done' ]; do sleep 0.1; done")
    command = PodCommand(script, settings, container=None, timeout_seconds=2, linger_seconds=120)
    work = make_work("web")
    work.eviction = Eviction(
        metadata=Metadata(namespace=node.namespace.name, name="pod-1"),
        spec=EvictionSpec(target=Target(pod=PodTarget(name="web", uid=node.uid))),
    )
    with pytest.raises(TimeoutError):
        await command.respond(work)
    assert await command.is_running(work, ResponderStatus())
    (tmp_path / "done").touch()
    async with asyncio.timeout(60):
        while await command.is_running(work, ResponderStatus()):  # noqa: ASYNC110 - has no event
            await asyncio.sleep(0.1)
