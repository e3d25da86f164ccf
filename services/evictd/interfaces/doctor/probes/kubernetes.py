"""Ask the API server for evictd's permissions, and the kubelet for its thresholds."""

from typing import TYPE_CHECKING

from msgspec import Raw, Struct

from evictd.config import rules_of
from evictd.config.loader import load_kubelet_thresholds
from evictd.core import structs
from evictd.core.errors import EvictdError
from evictd.core.signals.kubelet_summary import Summary, readings
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.doctor.checks.kubernetes import (
    NATIVE_API,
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
NATIVE_ACTIONS = (
    "list evictions.lifecycle.k8s.io",
    "watch evictions.lifecycle.k8s.io",
    "patch evictions.lifecycle.k8s.io/status",
)
"""What a responder needs to serve native Evictions."""
REVIEWS = "selfsubjectaccessreviews"


class _ReviewStatus(Struct):
    allowed: bool


class _Review(Struct):
    status: _ReviewStatus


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
        facts = await _add_native_facts(facts, runtime, configuration)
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


async def _add_native_facts(
    facts: KubernetesFacts, runtime: KubernetesRuntime, configuration: Configuration
) -> KubernetesFacts:
    """Add the configured responders that pods declare, and what keeps evictd from serving them."""
    configured = {entry.name for entry in configuration.responders}
    declared = {
        name: qualified_name(workload.pod)
        for workload in ((await runtime.list()).workloads if configured else ())
        for name in workload.pod.native_responders
        if name in configured
    }
    if not declared:
        return facts

    denied = [action for action in NATIVE_ACTIONS if not await _is_allowed(runtime.client, action)]
    return structs.replace(
        facts,
        declared_natively=declared,
        denied_natively=tuple(denied),
        serves_natively=configuration.sources.runtimes.kubernetes.native_responders,
    )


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
