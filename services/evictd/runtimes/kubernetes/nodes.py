"""Read Node objects, and add or remove evictd's pressure taint."""

from collections.abc import AsyncIterator
from typing import Any

from msgspec import Raw, Struct

from evictd.runtimes.kubernetes.client import ApiError, Client, api_path
from evictd.runtimes.kubernetes.informer import PAGE_SIZE, ObjectMetadata

TAINT_KEY = "evictd.io/pressure"
TAINT = {"key": TAINT_KEY, "effect": "NoSchedule"}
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


def _is_pressure_taint(taint: dict[str, Any]) -> bool:
    return TAINT.items() <= taint.items()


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


async def set_taint(client: Client, name: str, *, present: bool) -> bool:
    """Add or remove the taint, and return whether that changed the Node. Raises `ApiError`.

    A patch replaces the whole list of taints. It names the version that was read, so that the
    server rejects it if another writer came between.
    """
    conflicts = 0
    while (node := await read_node(client, name)).is_tainted != present:
        others = [taint for taint in node.spec.taints if not _is_pressure_taint(taint)]
        patch = {
            "metadata": {"resourceVersion": node.metadata.resource_version},
            "spec": {"taints": [*others, TAINT] if present else others},
        }
        try:
            await client.request("patch", "nodes", api_path("nodes", name=name), Raw, body=patch)
        except ApiError as error:
            conflicts += 1
            if error.status.code != 409 or conflicts >= CONFLICTS_MAX:
                raise
        else:
            return True
    return False
