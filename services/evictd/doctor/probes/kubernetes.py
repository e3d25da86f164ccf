"""Ask the API server for evictd's permissions, and the kubelet for its thresholds."""

from typing import TYPE_CHECKING

from msgspec import Raw, Struct, structs

from evictd.collector.sources.kubelet import SUMMARY_ENDPOINT
from evictd.config import rules_of
from evictd.config.loader import load_kubelet_thresholds
from evictd.core.errors import EvictdError
from evictd.core.signals.kubelet_summary import Summary, readings
from evictd.doctor.checks.kubernetes import PERMISSIONS, THRESHOLDS, KubernetesFacts
from evictd.infra.concurrency import in_thread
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
    await runtime.close()
    return facts


async def _is_allowed(client: "Client", action: str) -> bool:
    verb, target = action.split()
    qualified, _, subresource = target.partition("/")
    resource, _, group = qualified.partition(".")
    attributes = {"verb": verb, "group": group, "resource": resource, "subresource": subresource}
    path = f"/apis/authorization.k8s.io/v1/{REVIEWS}"
    body = {"spec": {"resourceAttributes": attributes}}
    review = await client.request("create", REVIEWS, path, _Review, body=body)
    return review.status.allowed
