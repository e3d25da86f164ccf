"""Compile a node's eviction settings for CLI commands.

Demo nodes have their own settings, and are distinguished from real hosts as in the workers.
"""

from evictd.app.host_discovery import local_node_name
from evictd.client import Cache
from evictd.config.compile import offline_rules_of, rules_of
from evictd.core.compiled_config import Rules
from evictd.core.errors import InputError
from evictd.messages.demo_detection import NodeKind, classify_by_workers, node_kind
from evictd_schemas import Observation, topics
from evictd_schemas.configuration import Configuration


def rules_on_bus(cache: Cache, configuration: Configuration, node: str) -> Rules:
    """Compile a node's eviction settings, such as its mode and thresholds.

    The worker statuses retained on the broker show whether it is a real host or a demo node.
    """
    statuses = (entry.message for entry in cache.objects(topics.WORKER, node))
    return rules_of(configuration, node, classify_by_workers(node, statuses))


def rules_for_observation(
    configuration: Configuration, observation: Observation, node: str | None
) -> Rules:
    """Compile the eviction settings for `node`, or by default for the node that was observed.

    Used without a broker, where a boot ID or the local node name distinguishes a real host from a
    demo node.
    """
    name = node or observation.node
    kind = node_kind(name)
    if kind is NodeKind.DEMO and (observation.boot_id or _is_local(configuration, name)):
        kind = NodeKind.HOST
    return offline_rules_of(configuration, name, kind)


def is_recorded_demo(configuration: Configuration, node: str) -> bool:
    """Return whether a node in this host's records is a demo node. Needs no broker.

    A real host with such a name is the local one, or is listed by name under `serve`.
    """
    if node_kind(node) is NodeKind.HOST or _is_local(configuration, node):
        return False
    return node not in (configuration.serve or ())


def _is_local(configuration: Configuration, node: str) -> bool:
    try:
        return node == local_node_name(configuration)
    except InputError:  # this host has no usable name
        return False
