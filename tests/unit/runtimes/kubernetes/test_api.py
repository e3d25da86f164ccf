"""Responses that a real API server cannot be made to give on demand, from a scripted one."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import test_utils, web
from tests.waiting import until

from evictd.core.effects import PodEvictionOutcome
from evictd.core.errors import InputError
from evictd.runtimes.kubernetes import client, informer
from evictd.runtimes.kubernetes.runtime import KubernetesRuntime
from evictd_schemas import PodReference
from evictd_schemas.sources import KubernetesSource

TARGET = PodReference(namespace="default", name="web", uid="web")


class ScriptedServer:
    """Sends the queued responses in order. Further requests get no response."""

    def __init__(self, kubeconfig: Path) -> None:
        self.kubeconfig = kubeconfig
        self.requests: list[web.BaseRequest] = []
        self._responses: asyncio.Queue[web.Response] = asyncio.Queue()

    def reply(self, *documents: Any, **options: Any) -> None:
        text = "".join(json.dumps(item, ensure_ascii=False) + "\n" for item in documents)
        self._responses.put_nowait(web.Response(text=text, **options))

    async def handle(self, request: web.BaseRequest) -> web.Response:
        self.requests.append(request)
        return await self._responses.get()


@pytest.fixture
def forbid_blocking_calls() -> None:
    """Allow reading the kubeconfig."""


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[ScriptedServer]:
    scripted = ScriptedServer(tmp_path / "kubeconfig")
    async with test_utils.RawTestServer(scripted.handle) as running:
        cluster = {"server": str(running.make_url("")), "insecure-skip-tls-verify": True}
        config = {
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        }
        scripted.kubeconfig.write_text(json.dumps(config))
        yield scripted


@pytest.fixture
async def runtime(
    server: ScriptedServer, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[KubernetesRuntime]:
    monkeypatch.setattr(informer, "RETRY_SECONDS_MIN", 0)
    created = KubernetesRuntime(KubernetesSource(kubeconfig=str(server.kubeconfig)), "n1")
    yield created
    await created.close()


def make_pod(name: str, version: str = "1") -> Any:
    metadata = {
        "name": name,
        "uid": name,
        "resourceVersion": version,
        "annotations": {"a": "\u2028"},
    }
    return {"metadata": metadata, "spec": {"nodeName": "n1"}}


def make_page(name: str, next_page: str = "") -> Any:
    return {"metadata": {"resourceVersion": "5", "continue": next_page}, "items": [make_pod(name)]}


async def list_after(runtime: KubernetesRuntime, server: ScriptedServer, requests: int) -> Any:
    await runtime.list()
    await until(lambda: len(server.requests) > requests)
    listing = await runtime.list()
    return [item.pod.name for item in listing.workloads], listing.complete


async def test_watch_resumes_from_its_bookmark(
    server: ScriptedServer, runtime: KubernetesRuntime
) -> None:
    server.reply(make_page("a", next_page="2"))
    server.reply(make_page("b"))
    server.reply(
        {"type": "ADDED", "object": make_pod("c", "6")},
        {"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": "9"}}},
    )
    server.reply("unavailable", status=503)
    assert await list_after(runtime, server, 4) == (["a", "b", "c"], False)
    server.reply({"type": "DELETED", "object": make_pod("a", "10")})
    assert await list_after(runtime, server, 5) == (["b", "c"], True)
    versions = [item.query.get("resourceVersion") for item in server.requests]
    assert versions == [None, None, "5", "9", "9", "10"]
    assert {item.query["fieldSelector"] for item in server.requests} == {"spec.nodeName=n1"}


@pytest.mark.parametrize(
    ("status", "document"),
    [
        (410, {}),
        (200, {"type": "ERROR", "object": {"code": 410}}),
        (504, {"details": {"causes": [{"reason": "ResourceVersionTooLarge"}]}}),
        (200, {"type": "ADDED", "object": {}}),
    ],
)
async def test_only_a_whole_new_list_replaces_an_expired_one(
    server: ScriptedServer, runtime: KubernetesRuntime, status: int, document: Any
) -> None:
    server.reply(make_page("a"))
    server.reply(document, status=status)
    server.reply(make_page("b", next_page="2"))
    server.reply({"not": "a list"})
    assert await list_after(runtime, server, 4) == (["a"], False)
    server.reply(make_page("c"))
    assert await list_after(runtime, server, 5) == (["c"], True)


@pytest.mark.parametrize(
    ("status", "document", "cause"),
    [
        (404, {"details": {"kind": "pods"}}, "Failed"),
        (409, {"reason": "Conflict"}, "Failed"),
        (429, "Too many requests", "Failed"),
        (429, {"details": {"causes": [{"reason": "DisruptionBudget"}]}}, "DisruptionBudget"),
        (400, {"message": 'admission webhook "a.io" denied the request'}, "Admission"),
        (503, None, "Failed"),
    ],
)
async def test_refused_eviction_is_retried(
    server: ScriptedServer, runtime: KubernetesRuntime, status: int, document: Any, cause: str
) -> None:
    server.reply(make_pod("web"))
    server.reply(document, status=status, headers={"Retry-After": "12"})
    outcome = await runtime.stop(TARGET, None)
    assert isinstance(outcome, PodEvictionOutcome)
    assert (outcome.ended, outcome.cause, outcome.retry_after_seconds) == (False, cause, 12)
    assert outcome.why.startswith(f"cannot create pods/eviction: HTTP {status}")


async def test_404_from_a_proxy_does_not_mean_gone(
    server: ScriptedServer, runtime: KubernetesRuntime
) -> None:
    server.reply("no such route", status=404)
    assert not (await runtime.stop(TARGET, None)).ended


async def test_oversized_response_is_an_error(
    server: ScriptedServer, runtime: KubernetesRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client, "RESPONSE_BYTES_MAX", 10)
    server.reply(make_pod("web"))
    with pytest.raises(client.ApiError, match=r"cannot get nodes/proxy: .* exceeds"):
        await runtime.kubelet.get("stats/summary", dict)
    assert server.requests[0].path == "/api/v1/nodes/n1/proxy/stats/summary"


async def test_credential_plugin_in_a_list_of_kubeconfigs(
    server: ScriptedServer, tmp_path: Path
) -> None:
    config = json.loads(server.kubeconfig.read_text())
    plugin = {
        "apiVersion": "client.authentication.k8s.io/v1",
        "command": sys.executable,
        "args": ["-c", """print('{"status": {"token": "issued"}}')"""],
    }
    config["users"] = [{"name": "test", "user": {"exec": plugin}}]
    config["contexts"][0]["context"]["user"] = "test"
    server.kubeconfig.write_text(json.dumps(config))
    api = client.connect(KubernetesSource(kubeconfig=f"{tmp_path}/missing:{server.kubeconfig}"))
    server.reply({})
    await api.request("get", "pods", "/", dict)
    await api.close()
    assert server.requests[0].headers["Authorization"] == "Bearer issued"


@pytest.mark.parametrize("text", ["", "token: [secret", "{clusters: [], contexts: []}"])
def test_invalid_kubeconfig_is_named_but_not_quoted(tmp_path: Path, text: str) -> None:
    path = tmp_path / "config"
    path.write_text(text)
    with pytest.raises(InputError, match=str(path)) as raised:
        client.connect(KubernetesSource(kubeconfig=str(path)))
    assert "secret" not in str(raised.value)


async def test_reload_lists_the_pods_again(
    server: ScriptedServer, runtime: KubernetesRuntime
) -> None:
    server.reply(make_page("a"))
    assert await list_after(runtime, server, 1) == (["a"], True)
    runtime.drop_cached_settings()
    server.reply(make_page("b"))  # The cancelled watch may take one of the two replies.
    server.reply(make_page("b"))
    assert [item.pod.name for item in (await runtime.list()).workloads] == ["b"]
