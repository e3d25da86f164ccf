"""Build the runtime, collector and adapter of a Kubernetes node. Imported only when enabled."""

from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial

from evictd.app.credentials import operator_address
from evictd.app.host_discovery import local_node_name
from evictd.app.live_configuration import LiveConfiguration
from evictd.bus.address import Address
from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import BusEffect
from evictd.framework.context import WorkerContext
from evictd.responder.api import Responder
from evictd.runtimes import Runtime
from evictd.runtimes.kubernetes.runtime import KubernetesRuntime
from evictd.runtimes.settings import SettingsFor, build_settings_lookup
from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread
from evictd.workers.collector.kubelet_collector import KubeletCollector, sample_node
from evictd.workers.collector.sampler import Sample
from evictd.workers.collector.service import SampleRequest
from evictd.workers.kubernetes_adapter.health import AdapterHealth, supervise
from evictd.workers.kubernetes_adapter.native_responder import NativeResponder
from evictd.workers.kubernetes_adapter.service import run_adapter
from evictd.workers.kubernetes_adapter.taint import NodeTaint
from evictd.workers.responder.native_requester import NativeRequester
from evictd_schemas.configuration import Configuration
from evictd_schemas.sources import Sources
from evictd_schemas.values.decision import Mode


def create_runtime(
    configuration: Configuration, settings_for: SettingsFor | None = None
) -> KubernetesRuntime:
    """Load the credentials for the local node's runtime. Raises `InputError`."""
    return KubernetesRuntime(
        configuration.sources.runtimes.kubernetes,
        local_node_name(configuration),
        settings_for or build_settings_lookup(configuration),
    )


def create_collector(
    context: WorkerContext[None, SampleRequest, BusEffect],
    sources: Sources,
    runtimes: Sequence[Runtime],
) -> KubeletCollector:
    """Create a collector that shares its pod watch with the process's other workers."""
    runtime = _find_runtime(runtimes)
    return KubeletCollector(context, sources, runtime)


def serve_custom_resources(
    live: LiveConfiguration, runtimes: Sequence[Runtime]
) -> AbstractAsyncContextManager[Callable[[], str]]:
    """Run the adapter. It logs in as the operator, because it publishes for any requester."""
    runtime = _find_runtime(runtimes)

    def get_rules() -> ControllerRules:
        hard_requesters = live.rules_of(runtime.node).hard_requesters
        return ControllerRules(node=runtime.node, hard_requesters=hard_requesters)

    return run_adapter(runtime, operator_address(live.current), get_rules)


def create_native_requester(
    live: LiveConfiguration, runtimes: Sequence[Runtime]
) -> NativeRequester:
    return NativeRequester(_find_runtime(runtimes), partial(_is_acting, live))


def serve_native_evictions(
    live: LiveConfiguration, runtimes: Sequence[Runtime], responder: Responder, broker: Address
) -> AbstractAsyncContextManager[Callable[[], str]]:
    """Serve a configured responder natively, and yield a function that describes its fault."""
    runtime = _find_runtime(runtimes)
    health = AdapterHealth(f"serve the native Evictions of {responder.name}")

    async def run() -> None:
        is_acting = partial(_is_acting, live)
        await NativeResponder(responder, runtime, broker, is_acting=is_acting, health=health).run()

    return supervise(run, health)


def maintain_taint(
    live: LiveConfiguration, runtimes: Sequence[Runtime]
) -> AbstractAsyncContextManager[None]:
    """Taint the node during pressure if the settings allow it, or else remove a leftover taint."""
    runtime = _find_runtime(runtimes)
    sources = live.current.sources
    taint = NodeTaint(runtime.client, runtime.node, sources.runtimes.kubernetes.taint_key)
    if not sources.runtimes.kubernetes.taint:
        return taint.remove_leftover()
    return taint.follow_pressure(
        operator_address(live.current),
        sources.interval_seconds,
        is_enabled=partial(_is_acting, live),
    )


async def sample_once(configuration: Configuration) -> Sample:
    """Sample the node over a temporary connection. Raises `InputError` without credentials."""
    runtime = await in_thread(lambda: create_runtime(configuration))
    try:
        return await sample_node(runtime, SystemClock())
    finally:
        await runtime.close()


def _find_runtime(runtimes: Sequence[Runtime]) -> KubernetesRuntime:
    (runtime,) = (item for item in runtimes if isinstance(item, KubernetesRuntime))
    return runtime


def _is_acting(live: LiveConfiguration) -> bool:
    return live.rules_of(live.home).mode is Mode.ACT
