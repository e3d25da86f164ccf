"""Serve `/metrics` in the Prometheus text format.

prometheus_client takes 2 MiB, and builds an object for every series, so that it needs seconds to
encode those of a thousand nodes.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable
from functools import lru_cache
from itertools import chain

from aiohttp import web

from evictd.client import Change
from evictd.interfaces.gateway.metrics.counters import COUNTERS, EventCounts, ReactionTimer
from evictd.interfaces.gateway.metrics.gauges import GAUGES, read_gauges
from evictd.interfaces.gateway.routing import Call, Route
from evictd.interfaces.gateway.state import GatewayState
from evictd_schemas import Decision, Event

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
CONNECTED_HELP = "Whether the gateway is connected to the broker."
REACTION_HELP = (
    "Time from the sample that triggered an eviction to its first responder's activation."
)
REACTION_BUCKET_SECONDS = (
    *(0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75),
    *(1.0, 2.5, 5.0, 7.5, 10.0, math.inf),
)


class Metrics:
    """Counts events as they arrive, and reads everything else only when scraped."""

    def __init__(self, state: GatewayState) -> None:
        self._state = state
        self._counts = defaultdict[str, EventCounts](EventCounts)
        self._timers = defaultdict[str, ReactionTimer](ReactionTimer)
        self._reaction_counts = dict.fromkeys(REACTION_BUCKET_SECONDS, 0)
        """By upper bound, the number of reactions that took no longer."""
        self._reaction_seconds = 0.0
        self._scraping = asyncio.Lock()  # bounds the memory for encoding
        self.route = Route("GET", "/metrics", self.get_metrics, "text/plain")
        state.subscribe(self._handle_change)

    async def get_metrics(self, _call: Call) -> web.Response:
        """Return metrics in the Prometheus text format."""
        async with self._scraping:
            body = _iterate([*await self._encode_nodes(), self._encode_own()])
        return web.Response(body=body, headers={"Content-Type": CONTENT_TYPE})

    async def _encode_nodes(self) -> Iterable[bytearray]:
        """Return the text of each per-node metric."""
        metrics = {
            name: bytearray(_format_header(name, kind, text).encode())
            for kind, descriptions in (("gauge", GAUGES), ("counter", COUNTERS))
            for name, text in descriptions.items()
        }
        async for node in self._state.iterate_nodes():
            samples = chain(read_gauges(self._state, node), self._counts[node].read())
            node_label = _format_label("node", node)
            for name, labels, value in samples:
                before, after = _format_series(name, *labels.items())
                metrics[name] += f"{before}{node_label}{after} {float(value)}\n".encode()
        return metrics.values()

    def _encode_own(self) -> bytes:
        """Return the text of the metrics that belong to no node."""
        counts = {
            str(bound).replace("inf", "+Inf"): n for bound, n in self._reaction_counts.items()
        }
        lines = (
            _format_header("broker_connected", "gauge", CONNECTED_HELP),
            f"evictd_broker_connected {float(self._state.is_ready)}\n",
            _format_header("reaction_seconds", "histogram", REACTION_HELP),
            *(f'evictd_reaction_seconds_bucket{{le="{le}"}} {n}.0\n' for le, n in counts.items()),
            f"evictd_reaction_seconds_count {counts['+Inf']}.0\n",
            f"evictd_reaction_seconds_sum {self._reaction_seconds}\n",
        )
        return "".join(lines).encode()

    def _count_reaction(self, seconds: float) -> None:
        self._reaction_seconds += seconds
        for bound in self._reaction_counts:
            self._reaction_counts[bound] += seconds <= bound

    def _handle_change(self, change: Change) -> None:
        node, message = change.parsed_topic.node, change.found and change.found.message
        if node not in self._state.nodes:
            self._counts.pop(node, None)
            self._timers.pop(node, None)
        elif isinstance(message, Decision | Event) and not change.is_retained:
            if isinstance(message, Event):
                self._counts[node].add(message)
            if (seconds := self._timers[node].add(message)) is not None:
                self._count_reaction(seconds)


async def _iterate(parts: Iterable[bytes | bytearray]) -> AsyncIterator[bytes]:
    """Let aiohttp send the parts one by one, which avoids copies of the whole response."""
    for part in parts:
        yield bytes(part)


def _format_header(name: str, kind: str, description: str) -> str:
    return f"# HELP evictd_{name} {description}\n# TYPE evictd_{name} {kind}\n"


@lru_cache(1024)
def _format_series(metric: str, *labels: tuple[str, str]) -> tuple[str, str]:
    """Return the text before and after the label `node`, which is the same for most nodes."""
    ordered = sorted(labels)
    before = "".join(f"{_format_label(name, value)}," for name, value in ordered if name < "node")
    after = "".join(f",{_format_label(name, value)}" for name, value in ordered if name > "node")
    return f"evictd_{metric}{{{before}", f"{after}}}"


def _format_label(name: str, value: str) -> str:
    escaped = value.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"")
    return f'{name}="{escaped}"'
