"""Build an Eviction's name (`pod-<n>-<pod name>`), topics, labels and owner references."""

import re
from collections.abc import Iterable, Mapping, Sequence

from evictd.core.protocol.constants import ParticipantRole
from evictd_schemas import API_VERSION, Eviction, EvictionRequest, OwnerReference, topics

Labels = dict[str, str]

_RESPONDER_ROLES = frozenset({ParticipantRole.RESPONDER, ParticipantRole.BOTH})
_NAME = re.compile(r"pod-([0-9]+)-(.+)", re.DOTALL)


def compute_labels(
    labels: Mapping[str, str],
    responders: Iterable[str] | None,
    requests: Iterable[EvictionRequest],
) -> Labels:
    """Return one Eviction label per requester and responder, with its role as the value.

    `responders` is None if the target is gone; the existing responder labels are then kept.
    """
    if responders is None:
        responders = [name for name, role in labels.items() if role in _RESPONDER_ROLES]

    # A withdrawn or deleting request keeps its label for as long as it exists.
    requesting = {request.spec.requester: str(ParticipantRole.REQUESTER) for request in requests}
    responding = {
        name: str(ParticipantRole.BOTH if name in requesting else ParticipantRole.RESPONDER)
        for name in responders
    }
    return requesting | responding


def merge_labels(labels: Mapping[str, str], computed: Mapping[str, str]) -> Labels:
    """Apply the computed labels, drop those of former requesters and keep all others."""
    kept = {
        name: role
        for name, role in labels.items()
        if not _is_former_requester(name, role, computed)
    }
    return {**kept, **computed}


def owner_reference(request: EvictionRequest) -> OwnerReference:
    """Return an owner reference to a request, without `controller` or `blockOwnerDeletion`."""
    return OwnerReference(
        api_version=API_VERSION,
        kind="EvictionRequest",
        name=request.metadata.name,
        uid=request.metadata.uid,
    )


def merge_owner_references(
    existing: Sequence[OwnerReference], requests: Sequence[EvictionRequest], *, keep: bool
) -> tuple[OwnerReference, ...]:
    """Add an owner reference for each request that is not being deleted.

    With `keep`, references are never removed, as upstream. Otherwise references to deleted
    requests are removed as long as another request exists.
    """
    request_uids = {request.metadata.uid for request in requests}
    if not keep and request_uids:
        existing = [owner for owner in existing if owner.uid in request_uids]

    known = {owner.uid for owner in existing}
    new = [
        owner_reference(request)
        for request in requests
        if request.metadata.deletion_timestamp is None and request.metadata.uid not in known
    ]
    return (*existing, *new)


def _is_former_requester(name: str, role: str, computed: Mapping[str, str]) -> bool:
    return role == ParticipantRole.REQUESTER and name not in computed


def eviction_name(pod_name: str, number: int) -> str:
    """Return `pod-<number>-<pod name>`, truncated to 253 bytes.

    A trailing dash or dot is removed, since it would make the name invalid.
    """
    return topics.truncate(f"pod-{number}-{pod_name}").rstrip("-.")


def next_number(pod_name: str, existing: Iterable[str]) -> int:
    """Return one more than the highest number in the existing Eviction names for this pod.

    A truncated Eviction name matches every pod whose name starts with the remaining part.
    """
    numbers = (_parse_number(pod_name, name) for name in existing)
    return 1 + max((number for number in numbers if number is not None), default=0)


def eviction_topic(node: str, eviction: Eviction) -> str:
    metadata = eviction.metadata
    return topics.EVICTION.at(node, namespace=metadata.namespace, name=metadata.name)


def report_topic(node: str, eviction: Eviction, responder: str) -> str:
    """Return the topic on which a responder reports its progress on an Eviction."""
    metadata = eviction.metadata
    return topics.REPORT.at(
        node, namespace=metadata.namespace, name=metadata.name, **topics.levels(responder)
    )


def _parse_number(pod_name: str, name: str) -> int | None:
    match = _NAME.fullmatch(name)
    if match is None:
        return None
    number, rest = match.groups()
    matches_truncated = eviction_name(pod_name, int(number)) == name
    return int(number) if rest == pod_name or matches_truncated else None
