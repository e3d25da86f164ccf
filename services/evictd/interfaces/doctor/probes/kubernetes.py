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
from evictd_schemas.sources import KubernetesSource

if TYPE_CHECKING:
    from evictd.runtimes.kubernetes.client import Client
    from evictd.runtimes.kubernetes.runtime import KubernetesRuntime

ACTIONS = ("list pods", "watch pods", "get pods", "create pods/eviction")
"""What evictd always needs. An action is written as `verb resource[.group][/subresource]`."""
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
    """Gather the facts about the cluster, or return None if the Kubernetes runtime is disabled.

    The three queries are independent. One that fails is listed in the result's `errors`.
    """
    settings = configuration.sources.runtimes.kubernetes
    if not settings.enabled:
        return None

    facts = KubernetesFacts(rules=rules_of(configuration, node))
    try:
        from evictd.app.kubernetes import create_runtime  # noqa: PLC0415 - an optional extra

        runtime = await in_thread(lambda: create_runtime(configuration))
    except EvictdError as error:
        return structs.replace(facts, errors=dict.fromkeys((PERMISSIONS, THRESHOLDS), str(error)))

    errors: dict[str, str] = {}
    try:
        facts = structs.replace(facts, denied=await _list_denied(runtime.client, settings))
    except EvictdError as error:
        errors[PERMISSIONS] = str(error)

    try:
        facts = await _add_kubelet_facts(facts, runtime, node)
    except EvictdError as error:
        errors[THRESHOLDS] = str(error)

    try:
        facts = structs.replace(facts, has_native_api=await _has_native_api(runtime.client))
    except EvictdError as error:
        errors[NATIVE_API] = str(error)

    await runtime.close()
    return structs.replace(facts, errors=errors)


async def _list_denied(client: Client, settings: KubernetesSource) -> tuple[str, ...]:
    """Return the actions that the enabled features need, and that evictd's account may not do."""
    needed = list(ACTIONS)
    if settings.custom_resources:
        needed += ADAPTER_ACTIONS
    if settings.custom_resources or settings.taint:
        needed.append("get nodes")
    if settings.taint:
        needed.append("patch nodes")
    if settings.allow_exec:
        needed += EXEC_ACTIONS

    return tuple([action for action in needed if not await _is_allowed(client, action)])


async def _add_kubelet_facts(
    facts: KubernetesFacts, runtime: KubernetesRuntime, node: str
) -> KubernetesFacts:
    """Add the kubelet's own eviction thresholds, and its current readings of the signals."""
    configz = bytes(await runtime.kubelet.get("configz", Raw)).decode(errors="replace")
    kubelet_rules = rules_of(load_kubelet_thresholds(configz, "/configz").configuration, node)
    signals = readings(await runtime.kubelet.get(SUMMARY_ENDPOINT, Summary))
    return structs.replace(facts, kubelet_thresholds=kubelet_rules.thresholds, signals=signals)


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
    """Ask the API server whether evictd's account may do an action, like `kubectl auth can-i`."""
    verb, target = action.split()
    qualified, _, subresource = target.partition("/")
    resource, _, group = qualified.partition(".")
    attributes = {"verb": verb, "group": group, "resource": resource, "subresource": subresource}

    path = f"/apis/authorization.k8s.io/v1/{REVIEWS}"
    body = {"spec": {"resourceAttributes": attributes}}
    review = await client.request("create", REVIEWS, path, _Review, body=body)
    return review.status.allowed
