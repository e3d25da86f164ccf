"""Build and run the workers of one evictd process from the configuration."""

# ruff: noqa: PLC0415 - a process imports only the workers that it runs, to save memory

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from evictd.app.credentials import state_directory_of
from evictd.app.detected_engine import EngineReportingReloader
from evictd.app.extensions import NodeExtensions
from evictd.app.host_discovery import (
    boot_id,
    detect_engine,
    engine_address,
    host_identity,
    local_node_name,
)
from evictd.app.live_configuration import LiveConfiguration
from evictd.app.reloader import ConfigReloader, StartupConfig
from evictd.bus import Listener
from evictd.bus.address import Address
from evictd.config import served_patterns
from evictd.core.compiled_config import LastResort
from evictd.core.effects import ControllerEffect
from evictd.core.errors import HostError
from evictd.framework.context import WorkerContext
from evictd.framework.health import report_nothing
from evictd.framework.supervisor import Process, Worker, WorkerSpec, run_workers
from evictd.runtimes import Runtime
from evictd.system import logs, storage
from evictd.system.concurrency import in_thread
from evictd.system.runtime_directory import runtime_directory
from evictd.system.storage import stored_holds
from evictd.system.tuning.allocator import use_single_arena
from evictd.system.tuning.gc_tuning import collect_periodically
from evictd.system.tuning.lazy_imports import import_aiohttp_without_certificates, read_version
from evictd.system.tuning.process_protection import name_process, protect_process
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import ALL, Role

ROLES = (Role.COLLECTOR, Role.EVALUATOR, Role.EVICTOR, Role.CONTROLLER, Role.RESPONDER)
"""All worker roles, in data flow order."""
RUNTIME_ROLES = frozenset((Role.COLLECTOR, Role.RESPONDER))
"""Roles that need a workload runtime, because they list or stop workloads."""


@dataclass(frozen=True, kw_only=True)
class Application:
    """The process started by `evictd up` or `evictd run`: its configuration, node and roles."""

    live: LiveConfiguration
    roles: Sequence[Role]
    extra_workers: Sequence[WorkerSpec] = ()
    """Workers from packages that this one may not import, such as the gateway."""
    reloader: ConfigReloader | None = None
    listeners: Sequence[Listener] = ()

    @property
    def configuration(self) -> Configuration:
        return self.live.current

    @property
    def node(self) -> str:
        return self.live.home

    @property
    def worker(self) -> str:
        """The worker name and broker username: the role, or `all` if there are several."""
        return self.roles[0].value if len(self.roles) == 1 else ALL

    async def run(self, broker: Address) -> None:
        """Run the workers until a stop signal arrives, propagating errors from `run_workers`."""
        await in_thread(name_process)
        detected = (
            None if RUNTIME_ROLES.isdisjoint(self.roles) else detect_engine(self.configuration)
        )
        runtimes = self._create_runtimes()
        async with AsyncExitStack() as stack:
            stack.enter_context(collect_periodically())
            if self.worker != Role.GATEWAY:
                # Under Compose, only the evictor warns, since it has the fewest privileges.
                warns = Role.EVICTOR in self.roles or not logs.is_startup_quiet()
                stack.enter_context(protect_process(warns_of_locking=warns))
            for runtime in runtimes:
                stack.push_async_callback(runtime.close)
                self.live.subscribe_runtime(runtime)
            explain_unready: Callable[[], str] = report_nothing
            faults: list[Callable[[], str]] = []
            if Role.RESPONDER in self.roles and self.configuration.responders:
                responders = self._run_responders(broker, runtimes, faults)
                explain_unready = await stack.enter_async_context(responders)
            kubernetes = self.configuration.sources.runtimes.kubernetes
            if Role.RESPONDER in self.roles and kubernetes.enabled:
                from evictd.app.kubernetes import maintain_taint

                await stack.enter_async_context(maintain_taint(self.live, runtimes))
            process = self._build_process(broker, explain_unready)
            if Role.RESPONDER in self.roles and kubernetes.enabled and kubernetes.custom_resources:
                from evictd.app.kubernetes import serve_custom_resources

                adapter = serve_custom_resources(self.live, runtimes)
                faults.append(await stack.enter_async_context(adapter))
            process = replace(process, explain_degraded=partial(_join_faults, faults))
            if runtimes and (engine := engine_address(self.configuration)) is not None:
                from evictd.runtimes.docker.connection_monitor import monitor_connection

                find_fault = await stack.enter_async_context(monitor_connection(engine))
                process = replace(process, find_fault=find_fault)
            if self.reloader is not None:
                await self.reloader.save()
                if detected is not None:
                    reloader = EngineReportingReloader(self.reloader, self.live, detected)
                    process = replace(process, reloader=reloader)
            await run_workers(process, (*self._build_worker_specs(runtimes), *self.extra_workers))

    @asynccontextmanager
    async def _run_responders(
        self, broker: Address, runtimes: Sequence[Runtime], faults: list[Callable[[], str]]
    ) -> AsyncIterator[Callable[[], str]]:
        """Run the configured responders. Each one that serves native Evictions adds to `faults`."""
        from evictd.workers.responder.hooks.from_config import build_responders
        from evictd.workers.responder.hooks.in_process_supervisor import run_embedded

        engine = engine_address(self.configuration)
        kubernetes = self.configuration.sources.runtimes.kubernetes
        responders = build_responders(self.configuration.responders, engine, kubernetes, broker)
        serves_natively = kubernetes.enabled and kubernetes.native_responders

        async with AsyncExitStack() as stack:
            if serves_natively:
                from evictd.app.kubernetes import serve_native_evictions

                for responder in responders:
                    serving = serve_native_evictions(self.live, runtimes, responder, broker)
                    faults.append(await stack.enter_async_context(serving))
            embedded = run_embedded(responders, broker, self.node, serves_natively=serves_natively)
            yield await stack.enter_async_context(embedded)

    def _create_runtimes(self) -> tuple[Runtime, ...]:
        """Create the Docker, cgroup and systemd backends if this process lists or stops workloads.

        Other processes avoid importing the container engine clients.
        """
        if RUNTIME_ROLES.isdisjoint(self.roles):
            return ()
        from evictd.app.runtimes import runtimes

        return tuple(runtimes(self.configuration, self.live.settings_for))

    def _get_excluded_processes(self) -> tuple[str, ...]:
        """Return the patterns of host processes that must not be evicted.

        That is all of them, unless `lastResort` is `evict`.
        """
        rules = self.live.rules_of(self.node)
        return rules.last_resort_exclude if rules.last_resort is LastResort.EVICT else ("*",)

    def _build_process(self, broker: Address, explain_unready: Callable[[], str]) -> Process:
        return Process(
            node=self.node,
            address=broker,
            rules=self.live.rules_for,
            rules_by_kind=self.live.rules_for,
            reloader=self.reloader,
            extensions=NodeExtensions(),
            listeners=self.listeners,
            explain_unready=explain_unready,
            state_directory=ensure_state_directory(self.configuration),
            runtime_directory=ensure_directory(runtime_directory()),
            serves=tuple(served_patterns(self.configuration)),
            machine=host_identity(),
            version=read_version(),
        )

    def _build_worker_specs(self, runtimes: Sequence[Runtime]) -> Iterator[WorkerSpec]:
        sources = self.configuration.sources
        if Role.COLLECTOR in self.roles:
            yield WorkerSpec(
                role=Role.COLLECTOR,
                build=lambda context: _create_collector(context, self.configuration, runtimes),
                home_only=True,
            )
        if Role.EVALUATOR in self.roles:
            from evictd.workers.evaluator.service import Evaluator

            yield WorkerSpec(role=Role.EVALUATOR, build=Evaluator)
        if Role.EVICTOR in self.roles:
            from evictd.core.usage import history as usage_history
            from evictd.workers.evictor.service import Evictor

            directory = state_directory_of(self.configuration)
            yield WorkerSpec(
                role=Role.EVICTOR,
                build=partial(
                    Evictor,
                    holds_path=directory / stored_holds.FILE_NAME,
                    usage_path=directory / usage_history.FILE_NAME,
                ),
            )
        if Role.CONTROLLER in self.roles:
            from evictd.rules.eviction_requests.state import TargetState
            from evictd.workers.controller.service import Controller

            yield WorkerSpec(
                role=Role.CONTROLLER,
                build=partial(Controller, boot_id=boot_id()),
                state=TargetState,
                effects=ControllerEffect,
            )
        if Role.RESPONDER in self.roles:
            from evictd.runtimes.process_runtime import ProcessRuntime
            from evictd.workers.responder import address_monitor, steering
            from evictd.workers.responder.disk_reclaim import Disks
            from evictd.workers.responder.hold_file import HOLD_FILE_NAME
            from evictd.workers.responder.policy import outages
            from evictd.workers.responder.policy.state import ResponderEffect, StopState
            from evictd.workers.responder.service import DefaultResponder

            native_requester = None
            if sources.runtimes.kubernetes.enabled:
                from evictd.app.kubernetes import create_native_requester

                native_requester = create_native_requester(self.live, runtimes)

            directory = state_directory_of(self.configuration)
            yield WorkerSpec(
                role=Role.RESPONDER,
                build=lambda context: DefaultResponder(
                    context,
                    (*runtimes, ProcessRuntime(self._get_excluded_processes)),
                    hold_file=directory / HOLD_FILE_NAME,
                    disks=Disks(sources, context.run_blocking),
                    scores_file=directory / steering.FILE_NAME,
                    addresses_file=directory / address_monitor.FILE_NAME,
                    restarts_file=directory / outages.FILE_NAME,
                    read_stored_holds=partial(
                        stored_holds.read_stored_holds, directory, context.node
                    ),
                    native_requester=native_requester,
                ),
                state=StopState,
                effects=ResponderEffect,
                home_only=True,
            )


def _join_faults(faults: Sequence[Callable[[], str]]) -> str:
    return "; ".join(filter(None, (describe() for describe in faults)))


def _create_collector(
    context: WorkerContext[None, Any, Any],
    configuration: Configuration,
    runtimes: Sequence[Runtime],
) -> Worker:
    sources = configuration.sources
    if sources.runtimes.kubernetes.enabled:
        from evictd.app.kubernetes import create_collector

        return create_collector(context, sources, runtimes)
    from evictd.workers.collector.inventory.service import FILE_NAME
    from evictd.workers.collector.service import Collector

    history_path = state_directory_of(configuration) / FILE_NAME
    return Collector(context, sources, runtimes, history_path=history_path)


def build_application(
    configuration: Configuration, startup: StartupConfig, roles: Sequence[Role] = ROLES
) -> Application:
    """Create the application for the local node and configure logging and the allocator.

    Raises `InputError` if the host has no stable node name.
    """
    use_single_arena()
    if _uses_only_plain_http(configuration, roles):
        import_aiohttp_without_certificates()
    live = LiveConfiguration(configuration, local_node_name(configuration))
    application = Application(live=live, roles=roles)
    logs.configure(worker=application.worker, node=application.node)
    return replace(application, reloader=ConfigReloader(live, startup, application.worker))


def _uses_only_plain_http(configuration: Configuration, roles: Sequence[Role]) -> bool:
    """Return whether the process needs aiohttp, but only to serve or to reach a local engine.

    Configured responders may call HTTPS webhooks. The answer stays valid, because a reload changes
    neither them nor the engine.
    """
    engine = None if RUNTIME_ROLES.isdisjoint(roles) else engine_address(configuration)
    if Role.RESPONDER in roles and configuration.responders:
        return False
    if engine is not None:
        return engine.startswith("unix://")
    return configuration.gateway.enabled and (Role.GATEWAY in roles or len(roles) > 1)


def ensure_state_directory(configuration: Configuration) -> Path:
    """Return the state directory, creating it if necessary."""
    return ensure_directory(state_directory_of(configuration))


def ensure_directory(directory: Path) -> Path:
    """Create a directory if it is missing. Raises `HostError`.

    If its disk is full or read-only, the first successful write creates it instead.
    """
    try:
        storage.make_directory(directory)
    except OSError as error:
        raise HostError(f"cannot create directory {directory}: {error.strerror}") from error
    return directory
