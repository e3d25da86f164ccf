"""Distinguish demo nodes from real hosts.

A name is not enough, because a real host may be called `demo-server`. A real host is recognized by
the retained statuses of its workers, which remain on the broker while it is offline.
"""

from collections.abc import Iterable
from enum import Enum, auto
from fnmatch import fnmatchcase

from evictd.core.protocol.workers import is_host_worker
from evictd_schemas import WorkerStatus

DEMO_PATTERN = "demo-*"
TRY_IT_NODE = "demo-try"
"""The demo node of the walkthrough, and of the same scenarios in the dashboard."""
SIMULATED_MACHINE = "simulated"
"""The `machine` in the worker statuses of `evictd demo --bus`."""


class NodeKind(Enum):
    """Whether a node name belongs to a real host, the simulator or a demo."""

    HOST = auto()
    """A real host. Demo settings never apply."""
    SIMULATOR = auto()
    """`evictd demo --bus`, which stops its simulated workloads itself."""
    DEMO = auto()
    """A node that exists only as manually published test messages."""


def classify_by_workers(node: str, statuses: Iterable[WorkerStatus]) -> NodeKind:
    """Classify a node other than the local one by its name and the workers that run on it."""
    return node_kind(node, (status.machine for status in statuses if is_host_worker(status)))


def node_kind(node: str, machines: Iterable[str] = ()) -> NodeKind:
    """Classify a node other than the local one by its name and its workers' `machine` fields."""
    distinct = set(machines)
    if not fnmatchcase(node, DEMO_PATTERN) or distinct - {SIMULATED_MACHINE}:
        return NodeKind.HOST
    return NodeKind.SIMULATOR if distinct else NodeKind.DEMO
