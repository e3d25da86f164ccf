"""Read Node objects, and add or remove evictd's pressure taint.

A taint with a configured key has the value `OWNER`. Any process can therefore recognize and remove
it without knowing the key, which may have changed since it was added.
"""

from collections.abc import AsyncIterator
from hashlib import blake2b
from typing import Any

from msgspec import Raw, Struct

from evictd.runtimes.kubernetes.client import ApiError, Client, api_path
from evictd.runtimes.kubernetes.informer import PAGE_SIZE, ObjectMetadata
from evictd_schemas.sources import DEFAULT_TAINT_KEY

EFFECT = "NoSchedule"
OWNER = "evictd.io"
NODE_LABEL = f"{OWNER}/node"
"""Marks the objects that one node's evictd has created."""
CONFLICTS_MAX = 10


class _Spec(Struct, frozen=True):
    taints: tuple[dict[str, Any], ...] = ()


class Node(Struct, frozen=True):
    """A Node's identity and taints. Taints stay plain JSON, so that an update keeps all fields."""

    metadata: ObjectMetadata
    spec: _Spec = _Spec()

    @property
    def is_tainted(self) -> bool:
        return any(map(_is_pressure_taint, self.spec.taints))


class _NodeList(Struct, frozen=True):
    metadata: ObjectMetadata
    items: tuple[Node, ...] | None


def node_label(node: str) -> str:
    """Return the node's name, or its hash if the name is too long for a label value."""
    return node if len(node) <= 63 else blake2b(node.encode(), digest_size=16).hexdigest()


def _is_pressure_taint(taint: dict[str, Any]) -> bool:
    is_own = taint.get("key") == DEFAULT_TAINT_KEY or taint.get("value") == OWNER
    return is_own and taint.get("effect") == EFFECT


def _plan_taints(node: Node, key: str | None) -> tuple[dict[str, Any], ...]:
    """Return the node's taints with evictd's under `key` only, or without it if that is None.

    A node cannot have two taints with the same key and effect. If another writer has already set
    such a taint, evictd adds none.
    """
    kept = tuple(
        taint
        for taint in node.spec.taints
        if taint.get("key") == key or not _is_pressure_taint(taint)
    )
    if key is None or any((item.get("key"), item.get("effect")) == (key, EFFECT) for item in kept):
        return kept
    value = {} if key == DEFAULT_TAINT_KEY else {"value": OWNER}
    return (*kept, {"key": key, **value, "effect": EFFECT})


async def read_node(client: Client, name: str) -> Node:
    """Read a Node from the API server. Raises `ApiError`."""
    return await client.request("get", "nodes", api_path("nodes", name=name), Node)


async def list_nodes(client: Client) -> AsyncIterator[Node]:
    """Yield all of the cluster's Nodes. Raises `ApiError`."""
    query = {"limit": str(PAGE_SIZE)}
    while True:
        page = await client.request("list", "nodes", api_path("nodes"), _NodeList, query=query)
        for node in page.items or ():
            yield node
        if not page.metadata.next_page:
            return
        query["continue"] = page.metadata.next_page


async def set_taint(client: Client, name: str, key: str | None) -> bool:
    """Give the node the taint `key`, or with None remove evictd's. Raises `ApiError`.

    Returns whether the Node changed. A patch replaces the whole list of taints. It names the
    version that was read, so that the server rejects it if another writer came between.
    """
    conflicts = 0
    while True:
        node = await read_node(client, name)
        if (taints := _plan_taints(node, key)) == node.spec.taints:
            return False
        patch = {
            "metadata": {"resourceVersion": node.metadata.resource_version},
            "spec": {"taints": taints},
        }
        try:
            await client.request("patch", "nodes", api_path("nodes", name=name), Raw, body=patch)
        except ApiError as error:
            conflicts += 1
            if error.status.code != 409 or conflicts >= CONFLICTS_MAX:
                raise
        else:
            return True
