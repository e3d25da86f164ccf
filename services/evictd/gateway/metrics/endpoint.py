"""Serve `/metrics`."""

import asyncio
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from itertools import chain

from aiohttp import web
from prometheus_client import Histogram, Metric, generate_latest
from prometheus_client.core import GaugeMetricFamily

from evictd.client import Change
from evictd.gateway.metrics.counters import COUNTERS, EventCounts, ReactionTimer
from evictd.gateway.metrics.gauges import GAUGES, read_gauges
from evictd.gateway.routing import Call, Route
from evictd.gateway.state import GatewayState
from evictd.infra.concurrency import in_thread
from evictd_schemas import Decision, Event

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


@dataclass(frozen=True)
class _Snapshot:
    """A collector of finished metrics, which a thread can encode while the state changes."""

    metrics: list[Metric]

    def collect(self) -> Iterable[Metric]:
        return self.metrics


class Metrics:
    """Counts events as they arrive, and reads everything else only when scraped."""

    def __init__(self, state: GatewayState) -> None:
        self._state = state
        self._counts = defaultdict[str, EventCounts](EventCounts)
        self._timers = defaultdict[str, ReactionTimer](ReactionTimer)
        self._reaction = Histogram(
            "evictd_reaction_seconds",
            "Time from the sample that triggered an eviction to its first responder's activation.",
            registry=None,
        )
        self._scraping = asyncio.Lock()  # bounds the memory for snapshots
        self.route = Route("GET", "/metrics", self.get_metrics, "text/plain")
        state.subscribe(self._handle_change)

    async def get_metrics(self, _call: Call) -> web.Response:
        """Return metrics in the Prometheus text format."""
        async with self._scraping:
            body = await in_thread(partial(generate_latest, _Snapshot(await self._collect())))
        return web.Response(body=body, headers={"Content-Type": CONTENT_TYPE})

    async def _collect(self) -> list[Metric]:
        metrics = {
            name: Metric(f"evictd_{name.removesuffix('_total')}", description, kind)
            for kind, descriptions in (("gauge", GAUGES), ("counter", COUNTERS))
            for name, description in descriptions.items()
        }
        for node in sorted(self._state.nodes):
            if node in self._state.nodes:  # A node can be removed during the loop.
                samples = chain(read_gauges(self._state, node), self._counts[node].read())
                for name, labels, value in samples:
                    metrics[name].add_sample(f"evictd_{name}", {"node": node, **labels}, value)
            await asyncio.sleep(0)
        connected = GaugeMetricFamily(
            "evictd_broker_connected",
            "Whether the gateway is connected to the broker.",
            value=self._state.is_ready,
        )
        return [connected, *metrics.values(), *self._reaction.collect()]

    def _handle_change(self, change: Change) -> None:
        node, message = change.place.node, change.found and change.found.message
        if node not in self._state.nodes:
            self._counts.pop(node, None)
            self._timers.pop(node, None)
        elif isinstance(message, Decision | Event) and not change.listed:
            if isinstance(message, Event):
                self._counts[node].add(message)
            if (seconds := self._timers[node].add(message)) is not None:
                self._reaction.observe(seconds)
