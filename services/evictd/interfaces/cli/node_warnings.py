"""The warnings of `get`, `describe` and `watch` about nodes that do not exist or are Unknown.

A node is Unknown if it is disconnected or has stopped reporting. The broker still retains its last
messages, so its rows look current although they are not.
"""

from collections.abc import Iterator, Sequence

from evictd.client import Cache
from evictd.core.text.formatting import abbreviate
from evictd.interfaces.cli.connection import BusOptions, utc_now
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.cli.resource_selection import EVENTS, KINDS, ResourceSelection
from evictd.interfaces.views.health.node_health import explain_unreachable
from evictd.interfaces.views.resources.nodes import list_host_names
from evictd.interfaces.views.text.formatting import Item

NODES_SHOWN_MAX = 5
LAST_REPORTED = KINDS.keys() - {"nodes", "problems", "conditions", EVENTS}
"""The kinds whose rows look the same after their node has become Unknown."""

Results = Sequence[tuple[ResourceSelection, Sequence[Item]]]


def warn_about_nodes(bus: BusOptions, cache: Cache, results: Results) -> None:
    """Warn if `--node` names no node, or if some rows come from a node that is Unknown."""
    for warning in list_node_warnings(bus, cache, results):
        print_notice(warning)


def list_node_warnings(bus: BusOptions, cache: Cache, results: Results) -> Iterator[str]:
    if bus.node and bus.node not in list_host_names(cache):
        yield f"warning: the broker has no node {bus.node}; see `evictd get nodes`"

    shown = {item.cells[0] for one, items in results if one.kind in LAST_REPORTED for item in items}
    unknown = sorted(node for node in shown if explain_unreachable(cache, node, utc_now()))
    if unknown:
        yield (
            "warning: this shows the last reported state of nodes that are Unknown: "
            f"{abbreviate(unknown, NODES_SHOWN_MAX)}; see `evictd get problems`"
        )
