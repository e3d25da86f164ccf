"""Ask the API server for evictd's permissions, and the kubelet for its thresholds."""

from typing import TYPE_CHECKING

from msgspec import Raw, Struct

from evictd.config import rules_of
from evictd.config.loader import load_kubelet_thresholds
from evictd.core import structs
from evictd.core.errors import EvictdError
from evictd.core.signals.kubelet_summary import Summary, readings
from evictd.interfaces.doctor.checks.kubernetes import (
    NATIVE_API,
    NATIVE_GROUP,
    PERMISSIONS,
    THRESHOLDS,
    KubernetesFacts,
)
from evictd.system.concurrency import in_thread
from evictd.workers.collector.sources.kubelet import SUMMARY_ENDPOINT
from evictd_schemas.configuration import Configuration

if TYPE_CHECKING:
    from evictd.runtimes.kubernetes.client import Client

ACTIONS = ("list pods", "watch pods", "get pods", "create pods/eviction")
ADAPTER_ACTIONS = (
    "create events",
    *(f"{verb} evictionrequests.evictd.io" for verb in ("list", "watch")),
    *(f"{verb} evictions.evictd.io" for verb in ("list", "watch", "create", "update", "delete")),
    "update evictionrequests.evictd.io/status",
    "update evictions.evictd.io/status",
)
EXEC_ACTIONS = ("get pods/exec", "create pods/exec")
"""A WebSocket needs `get`, and since Kubernetes 1.35 also `create`."""
REVIEWS = "selfsubjectaccessreviews"


class _ReviewStatus(Struct):
    allowed: bool


class _Review(Struct):
    status: _ReviewStatus


class _Version(Struct):
    version: str


class _Group(Struct):
    versions: tuple[_Version, ...] | None = None


class _Resource(Struct):
    name: str


class _ResourceList(Struct):
    resources: tuple[_Resource, ...] | None = None


async def probe_kubernetes(configuration: Configuration, node: str) -> KubernetesFacts | None:
    """Return None unless the Kubernetes runtime is enabled."""
    settings = configuration.sources.runtimes.kubernetes
    if not settings.enabled:
        return None
    facts = KubernetesFacts(rules=rules_of(configuration, node))
    try:
        from evictd.app.kubernetes import create_runtime  # noqa: PLC0415 - an optional extra

        runtime = await in_thread(lambda: create_runtime(configuration))
    except EvictdError as error:
        return structs.replace(facts, errors=dict.fromkeys((PERMISSIONS, THRESHOLDS), str(error)))
    try:
        actions = ACTIONS + (ADAPTER_ACTIONS if settings.custom_resources else ())
        actions += ("get nodes",) if settings.custom_resources or settings.taint else ()
        actions += ("patch nodes",) if settings.taint else ()
        actions += EXEC_ACTIONS if settings.allow_exec else ()
        denied = [action for action in actions if not await _is_allowed(runtime.client, action)]
        facts = structs.replace(facts, denied=tuple(denied))
    except EvictdError as error:
        facts.errors[PERMISSIONS] = str(error)
    try:
        text = bytes(await runtime.kubelet.get("configz", Raw)).decode(errors="replace")
        kubelet = rules_of(load_kubelet_thresholds(text, "/configz").configuration, node)
        signals = readings(await runtime.kubelet.get(SUMMARY_ENDPOINT, Summary))
        facts = structs.replace(facts, kubelet_thresholds=kubelet.thresholds, signals=signals)
    except EvictdError as error:
        facts.errors[THRESHOLDS] = str(error)
    try:
        facts = structs.replace(facts, has_native_api=await _has_native_api(runtime.client))
    except EvictdError as error:
        facts.errors[NATIVE_API] = str(error)
    await runtime.close()
    return facts


async def _has_native_api(client: Client) -> bool:
    """Look for native EvictionRequests in the discovery API, which every account may read."""
    from evictd.runtimes.kubernetes.client import ApiError  # noqa: PLC0415 - an optional extra

    path = f"/apis/{NATIVE_GROUP}"
    try:
        group = await client.request("get", NATIVE_GROUP, path, _Group)
    except ApiError as error:
        if error.status.code == 404:
            return False
        raise
    for item in group.versions or ():
        listed = await client.request("get", NATIVE_GROUP, f"{path}/{item.version}", _ResourceList)
        if any(resource.name == "evictionrequests" for resource in listed.resources or ()):
            return True
    return False


async def _is_allowed(client: Client, action: str) -> bool:
    verb, target = action.split()
    qualified, _, subresource = target.partition("/")
    resource, _, group = qualified.partition(".")
    attributes = {"verb": verb, "group": group, "resource": resource, "subresource": subresource}
    path = f"/apis/authorization.k8s.io/v1/{REVIEWS}"
    body = {"spec": {"resourceAttributes": attributes}}
    review = await client.request("create", REVIEWS, path, _Review, body=body)
    return review.status.allowed
