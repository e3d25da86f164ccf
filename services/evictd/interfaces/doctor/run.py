"""Run all `evictd doctor` probes, then evaluate the checks in display order."""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from evictd.app.credentials import state_directory_of
from evictd.app.host_discovery import host_identity, node_name_for_checks
from evictd.app.single_container import is_single_container
from evictd.config import rules_of
from evictd.core import structs
from evictd.core.protocol.constants import CENTRAL_NODE, ONLINE_STATUSES
from evictd.core.text.diagnosis import Diagnosis
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.doctor.checks import broker, disks, engine, logs, oom, running_workers
from evictd.interfaces.doctor.checks import config as config_checks
from evictd.interfaces.doctor.checks import host as host_checks
from evictd.interfaces.doctor.checks.bridge import BridgeFacts, check_bridge
from evictd.interfaces.doctor.checks.broker import BrokerFacts
from evictd.interfaces.doctor.checks.certificates import CertificateFacts, check_certificates
from evictd.interfaces.doctor.checks.disks import ImageFacts, StateFacts
from evictd.interfaces.doctor.checks.engine import EngineFacts, OnlineWorker
from evictd.interfaces.doctor.checks.engine_choice import EngineChoiceFacts, check_engine_choice
from evictd.interfaces.doctor.checks.findings import Finding
from evictd.interfaces.doctor.checks.host import (
    CgroupFacts,
    ClockFacts,
    EnvironmentFacts,
    PsiFacts,
    Sysctls,
)
from evictd.interfaces.doctor.checks.kubernetes import KubernetesFacts, check_kubernetes
from evictd.interfaces.doctor.checks.last_resort import LastResortFacts, check_last_resort
from evictd.interfaces.doctor.checks.logs import LogFacts
from evictd.interfaces.doctor.checks.oom import OomKiller, ProtectionFacts
from evictd.interfaces.doctor.checks.process_eviction import (
    ProcessEvictionFacts,
    check_process_eviction,
)
from evictd.interfaces.doctor.checks.running_workers import StackFacts
from evictd.interfaces.doctor.checks.stop_signals import LostSignal, check_stop_signals
from evictd.interfaces.doctor.probes import config, host, processes
from evictd.interfaces.doctor.probes.bridge import probe_bridge
from evictd.interfaces.doctor.probes.broker import (
    gather_broker_facts,
    read_broker_config,
    read_stack,
)
from evictd.interfaces.doctor.probes.broker_processes import find_broker_processes
from evictd.interfaces.doctor.probes.certificates import probe_certificates
from evictd.interfaces.doctor.probes.config import ConfigProbe
from evictd.interfaces.doctor.probes.engine import (
    list_containers,
    locate_engine,
    needs_host_access,
    query_engine,
)
from evictd.interfaces.doctor.probes.engine_choice import probe_engine_choice
from evictd.interfaces.doctor.probes.kubernetes import probe_kubernetes
from evictd.interfaces.doctor.probes.logs import probe_logs
from evictd.interfaces.doctor.probes.processes import EvictdInstance, Process
from evictd.interfaces.doctor.probes.stop_signals import find_lost_signals
from evictd.runtimes import Listing
from evictd.system.capabilities import read_capabilities
from evictd_schemas.configuration import Configuration

INIT_PROCESS = Path("/proc/1")
"""Process 1. Inside a worker's container, its arguments identify the configuration file."""


@dataclass(frozen=True, kw_only=True)
class InstallationFacts:
    """The combined results of all doctor probes."""

    node: str
    identity: str
    config: ConfigProbe
    surroundings: EnvironmentFacts
    cgroups: CgroupFacts
    stalls: PsiFacts
    sysctls: Sysctls
    engine: EngineFacts
    label_problems: tuple[str, ...]
    unread_labels: Diagnosis | None = None
    broker: BrokerFacts
    broker_file: tuple[str, str] | None
    state: StateFacts
    images: ImageFacts
    clock: ClockFacts
    protection: ProtectionFacts
    last_resort: LastResortFacts
    process_eviction: ProcessEvictionFacts
    lost_signals: tuple[LostSignal, ...]
    killers: tuple[OomKiller, ...]
    instances: tuple[EvictdInstance, ...]
    stack: StackFacts | None = None
    bridge: BridgeFacts | None = None
    certificates: tuple[CertificateFacts, ...] = ()
    kubernetes: KubernetesFacts | None = None
    logs: LogFacts | None = None
    collector_capabilities: int | None = None
    engine_choice: EngineChoiceFacts = field(default_factory=EngineChoiceFacts)
    owned_broker_uids: tuple[int | None, ...] = ()


def gather_facts(file: Path | None, url: str | None, mosquitto: Path | None) -> InstallationFacts:
    """Probe the host, engine and broker. Takes several seconds if a service is unresponsive.

    `file` is evictd's configuration, `url` the broker URL and `mosquitto` a mosquitto.conf.
    """
    resolved = config.resolve_config(file, url, processes.read_process(INIT_PROCESS))
    configuration = resolved.loaded.configuration
    node, sources = node_name_for_checks(configuration), configuration.sources
    rules = rules_of(configuration, node)
    proc, cgroup = Path(sources.proc_path), Path(sources.cgroup_path)
    running = processes.list_processes(proc)
    surroundings = host.probe_environment(sources)
    monitors_host = needs_host_access(configuration, surroundings.container)
    engine_settings = locate_engine(configuration, rules, surroundings.container)
    # In the single container, this process has the mounts and capabilities of every worker.
    collector, responder = (
        Path("/proc/self") if is_single_container() else processes.find_worker(running, proc, name)
        for name in ("collector", "responder")
    )
    engine_facts, listing, broker_facts, log_facts = asyncio.run(
        _probe_services(configuration, engine_settings, running, responder)
    )
    workloads = listing.workloads if listing else ()
    layer = next(filter(None, (item.paths.writable_layer for item in workloads)), None)
    stack = None
    if broker_facts.trial is not None and broker_facts.trial.failure is None:
        mode = None if resolved.errors else rules.mode
        stack = asyncio.run(read_stack(configuration, node, mode))
    information = engine_facts.probe.information
    brokers = find_broker_processes(configuration, running, listing)
    essential = tuple(processes.find_essential_processes(running, proc, cgroup, brokers))
    config_probe = config.probe_config(resolved, node)
    responder_rights = processes.read_rights(running, proc, "responder")
    return InstallationFacts(
        node=node,
        identity=host_identity(),
        config=config_probe,
        surroundings=surroundings,
        cgroups=structs.replace(host.probe_cgroups(sources), watches=monitors_host),
        stalls=host.probe_psi(sources),
        sysctls=host.probe_sysctls(proc),
        engine=engine_facts,
        label_problems=tuple(
            f"{qualified_name(item.pod)}: {text}"
            for item in workloads
            for text in item.pod.label_problems
        ),
        unread_labels=listing.unread_labels if listing else None,
        broker=broker_facts,
        broker_file=read_broker_config(configuration, mosquitto, brokers),
        state=host.probe_state_directory(state_directory_of(configuration), proc),
        images=host.probe_image_storage(
            sources,
            None if information is None or not monitors_host else information.docker_root_dir,
            layer,
            rules.enforced_disks,
            (item.device for item in config_probe.filesystems if item.is_enforced),
        ),
        clock=host.probe_clock(state_directory_of(configuration)),
        protection=ProtectionFacts(
            processes=essential,
            swap_total=host.read_swap_total(proc),
            acts=engine_settings.acts,
            on_bus=bool(stack and stack.running),
            owns_broker=broker_facts.owned,
        ),
        last_resort=LastResortFacts(
            setting=rules.last_resort,
            acts=engine_settings.acts,
            responder=responder_rights,
        ),
        process_eviction=ProcessEvictionFacts(
            is_enabled=rules.evict_processes and rules.profile.attributes_growth,
            workloads=config_probe.process_coverage,
            collector=processes.read_rights(running, proc, "collector"),
            responder=responder_rights,
        ),
        lost_signals=tuple(
            find_lost_signals(workloads, engine_facts.probe.containers, running, proc)
        ),
        killers=processes.find_oom_killers(running),
        instances=tuple(processes.find_evictd_instances(running)),
        stack=stack and config.probe_unread_file(stack, file),
        bridge=asyncio.run(probe_bridge(configuration)),
        certificates=probe_certificates(configuration),
        kubernetes=asyncio.run(probe_kubernetes(configuration, node)),
        logs=log_facts,
        collector_capabilities=read_capabilities(collector),
        engine_choice=probe_engine_choice(configuration, running, stack.running if stack else ()),
        owned_broker_uids=tuple(item.uid for item in brokers if broker_facts.owned),
    )


async def _probe_services(
    configuration: Configuration,
    engine_settings: EngineFacts,
    running: Sequence[Process],
    responder: Path | None,
) -> tuple[EngineFacts, Listing | None, BrokerFacts, LogFacts | None]:
    """Run one probe at a time.

    On a slow host, starting a probe can block the event loop for seconds. A concurrent probe would
    then time out and report a healthy service as unresponsive.
    """
    engine_facts = await query_engine(engine_settings)
    listing, log_facts = None, None
    if any(answer.status is not None for answer in engine_facts.probe.answers):
        listing = await list_containers(configuration)
        log_facts = await probe_logs(configuration, responder)
    return engine_facts, listing, await gather_broker_facts(configuration, running), log_facts


def run_checks(facts: InstallationFacts) -> Iterator[Finding]:
    """Yield the findings of all checks in display order."""
    yield from config_checks.check_config(facts.config.facts)
    if facts.stack is not None:
        yield from running_workers.check_stack(facts.stack)
    if facts.kubernetes is None:
        yield from _check_host(facts)
    else:
        yield from check_kubernetes(facts.kubernetes)
    yield from disks.check_state_directory(facts.state)
    if facts.kubernetes is None:
        yield from disks.check_filesystems(facts.config.filesystems)
        yield from disks.check_unwatched(facts.config.unwatched_disks, facts.config.excluded_disks)
        yield from disks.check_image_storage(facts.images)
    yield from host_checks.check_clock(facts.clock)
    yield from broker.check_broker(facts.broker)
    yield from broker.check_broker_user(facts.owned_broker_uids)
    if facts.broker_file is not None:
        is_central = facts.node == CENTRAL_NODE
        yield from broker.check_mosquitto_config(*facts.broker_file, is_central=is_central)
    if facts.bridge is not None:
        yield check_bridge(facts.bridge)
    yield from check_certificates(facts.certificates)
    yield from _check_node_name(facts)


def _check_host(facts: InstallationFacts) -> Iterator[Finding]:
    probe = facts.engine.probe
    yield from host_checks.check_environment(facts.surroundings)
    yield from host_checks.check_cgroups(facts.cgroups)
    yield from host_checks.check_psi(facts.stalls)
    yield from host_checks.check_starvation(facts.stalls)
    yield from host_checks.check_sysctls(facts.sysctls)
    yield from engine.check_engine(facts.engine)
    yield from check_engine_choice(facts.engine_choice)
    yield from engine.check_engine_info(probe)
    yield from engine.check_labels(probe, facts.label_problems, facts.unread_labels)
    yield from engine.check_restart_tools(probe)
    yield from engine.check_duplicate_instances(probe, facts.instances)
    yield from engine.check_cpu_quota(probe)
    yield from oom.check_oom_killers(facts.killers, facts.config.thresholds)
    yield from oom.check_oom_protection(facts.protection)
    yield from check_last_resort(facts.last_resort)
    yield from check_process_eviction(facts.process_eviction)
    yield from check_stop_signals(facts.lost_signals)
    if facts.logs is not None:
        yield from logs.check_logs(facts.logs)
    is_container = facts.surroundings.container in ("docker", "podman")
    yield from logs.check_deleted_files(facts.collector_capabilities, is_container=is_container)


def _check_node_name(facts: InstallationFacts) -> Iterator[Finding]:
    """Check the online workers for node name conflicts, if the broker is reachable."""
    probe = facts.broker.trial
    if probe is not None and probe.failure is None:
        online = [
            OnlineWorker(node=status.node, worker=status.worker, machine=status.machine)
            for status in probe.workers
            if status.status in ONLINE_STATUSES
        ]
        yield from engine.check_node_name(facts.node, facts.identity, online)
