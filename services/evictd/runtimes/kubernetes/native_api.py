"""Call Kubernetes' own EvictionRequest API, which is alpha in 1.38.

"Native" distinguishes its resources from evictd's, which have the same kinds. Writes use
lightkube's models, so that none of evictd's additional fields can reach the server. A native
Eviction is read into evictd's `Eviction`, whose fields include all of its own.
"""

import msgspec
from lightkube.models import lifecycle_v1alpha1 as lifecycle
from lightkube.models import meta_v1
from msgspec import Raw

from evictd.core.protocol.constants import OWN_DOMAIN
from evictd.runtimes.kubernetes.client import ApiError, Client, api_path
from evictd.runtimes.kubernetes.informer import Informer
from evictd.runtimes.kubernetes.nodes import NODE_LABEL, node_label
from evictd_schemas import Eviction, EvictionRequest, Metadata, PodReference
from evictd_schemas.eviction import API_VERSION
from evictd_schemas.values.eviction import Intent

REQUESTS = "evictionrequests"
EVICTIONS = "evictions"
REQUESTER = f"{OWN_DOMAIN}/evictd"
"""The requester of all of evictd's native requests. It is also a label of their Evictions."""
STRICT = {"fieldValidation": "Strict"}
"""Without this, the server drops a field that it does not know, and acts on the rest."""


def watch_requests(client: Client, node: str | None) -> Informer[EvictionRequest]:
    """Return a cache of the requests that evictd has made for `node`, or with None for any."""
    selector = NODE_LABEL if node is None else f"{NODE_LABEL}={node_label(node)}"
    decoder = msgspec.json.Decoder(EvictionRequest)
    query = {"labelSelector": selector}
    return Informer(client, REQUESTS, decoder.decode, api=API_VERSION, query=query)


def watch_evictions(client: Client, selector: str) -> Informer[Eviction]:
    """Return a cache of the Evictions with these labels. No label or field selects a node."""
    decoder = msgspec.json.Decoder(Eviction)
    query = {"labelSelector": selector}
    return Informer(client, EVICTIONS, decoder.decode, api=API_VERSION, query=query)


def target_of(resource: Eviction | EvictionRequest) -> PodReference:
    pod = resource.spec.target.pod
    name, uid = ("", "") if pod is None else (pod.name, pod.uid)
    return PodReference(namespace=resource.metadata.namespace, name=name, uid=uid)


async def create_request(client: Client, node: str, name: str, pod: PodReference) -> None:
    """Request a pod's eviction, unless a request has this name. It is deleted with the pod."""
    owner = meta_v1.OwnerReference(apiVersion="v1", kind="Pod", name=pod.name, uid=pod.uid)
    target = lifecycle.EvictionRequestPodReference(name=pod.name, uid=pod.uid)
    request = lifecycle.EvictionRequest(
        apiVersion=API_VERSION,
        kind="EvictionRequest",
        metadata=meta_v1.ObjectMeta(
            name=name, labels={NODE_LABEL: node_label(node)}, ownerReferences=[owner]
        ),
        spec=lifecycle.EvictionRequestSpec(
            requester=REQUESTER,
            intent=Intent.EVICTION,
            target=lifecycle.EvictionRequestTarget(pod=target),
        ),
    )

    path = api_path(REQUESTS, pod.namespace, api=API_VERSION)
    try:
        await client.request("create", REQUESTS, path, Raw, query=STRICT, body=request)
    except ApiError as error:
        if error.status.code != 409:
            raise


async def set_intent(client: Client, request: Metadata, intent: Intent) -> None:
    """Withdraw or renew a request, if it still exists."""
    await _change_request(client, "patch", request, {"spec": {"intent": intent}})


async def delete_request(client: Client, request: Metadata) -> None:
    await _change_request(client, "delete", request, None)


async def _change_request(client: Client, verb: str, request: Metadata, body: object) -> None:
    path = api_path(REQUESTS, request.namespace, request.name, API_VERSION)
    try:
        await client.request(verb, REQUESTS, path, Raw, body=body)
    except ApiError as error:
        if not error.is_not_found:
            raise


async def list_open_requests(client: Client, node: str | None) -> list[EvictionRequest]:
    """Return evictd's requests that are not withdrawn, and none if the cluster lacks the API."""
    requests = watch_requests(client, node)
    try:
        await requests.load()
    except ApiError as error:
        if error.status.code != 404:
            raise
    return [
        request
        for request in requests.objects.values()
        if request.spec.requester == REQUESTER and request.spec.intent == Intent.EVICTION
    ]


async def apply_status(
    client: Client, eviction: Metadata, entry: lifecycle.ResponderStatus
) -> None:
    """Replace what a responder has written to an Eviction with `entry`.

    Each responder is its own field manager, because a manager's write removes the fields that it
    omits. The UID keeps a late write from reaching a newer Eviction with the same name.
    """
    body = {
        "apiVersion": API_VERSION,
        "kind": "Eviction",
        "metadata": meta_v1.ObjectMeta(name=eviction.name, uid=eviction.uid),
        "status": lifecycle.EvictionStatus(responders=[entry]),
    }
    resource = f"{EVICTIONS}/status"
    path = api_path(resource, eviction.namespace, eviction.name, API_VERSION)
    query = {**STRICT, "fieldManager": entry.name[:128]}
    headers = {"Content-Type": "application/apply-patch+yaml"}
    await client.request("patch", resource, path, Raw, query=query, body=body, headers=headers)
