"""Build `Work` objects for calling a handler directly, without a runner."""

from evictd.bus import Bus, Router
from evictd.bus.workload_topics import ExternalTopics
from evictd.responder import Work
from evictd_schemas import Eviction, EvictionSpec, Metadata, PodTarget, Target


async def _commit() -> None: ...


def make_work(pod: str, bus: Bus | None = None) -> Work:
    """Build the `Work` for evicting the named pod in the namespace `shop`."""
    eviction = Eviction(
        metadata=Metadata(namespace="shop", name="pod-1"),
        spec=EvictionSpec(target=Target(pod=PodTarget(name=pod, uid="instance"))),
    )
    return Work(
        "edge-7",
        eviction,
        resumed=False,
        report_progress=lambda *_: None,
        commit=_commit,
        external_topics=ExternalTopics(bus or Router(), ()),
    )
