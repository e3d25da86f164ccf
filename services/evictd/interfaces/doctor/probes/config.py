"""Load the configuration that evictd uses on this host and resolve its thresholds."""

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from evictd.app.config_check import AcceptedConfig, check_config_file
from evictd.app.host_sample import HostSample, sample_host
from evictd.app.keep_checks import find_keep_errors, find_keep_warnings
from evictd.app.reference_fallback import UNUSABLE
from evictd.app.startup_requirements import find_startup_problems
from evictd.app.unread_file import find_unread_file
from evictd.config import Loaded, load, rules_of
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import MEMORY_AVAILABLE, SWAP_AVAILABLE
from evictd.core.signals.quantities import MIB
from evictd.core.signals.thresholds import Threshold
from evictd.interfaces.doctor.checks.config import ConfigFacts
from evictd.interfaces.doctor.checks.disks import FileSystemFacts
from evictd.interfaces.doctor.checks.oom import HardThresholds
from evictd.interfaces.doctor.checks.process_coverage import Coverage
from evictd.interfaces.doctor.checks.running_workers import StackFacts
from evictd.interfaces.doctor.probes import host
from evictd.interfaces.doctor.probes.process_coverage import probe_coverage
from evictd.interfaces.doctor.probes.processes import Process
from evictd.interfaces.views.configuration.effective import host_warnings, threshold_rows
from evictd.interfaces.views.configuration.suggested_entries import list_outdated_carriers
from evictd.interfaces.views.reports.stopped_records import read_stopped_pods
from evictd.rules.eviction_manager.evaluation.reading_plausibility import effective_readings
from evictd.rules.eviction_manager.evaluation.thresholds import comparator_for

ENGINES = frozenset({"docker", "podman"})
"""Runtimes whose failures are reported by the engine checks instead."""
PSI_SIGNAL = "psi.memory.full.avg10"


@dataclass(frozen=True, kw_only=True)
class ResolvedConfig:
    """The loaded configuration, or else its errors and the last valid content or the defaults."""

    loaded: Loaded
    source: str
    errors: tuple[str, ...] = ()
    is_last_valid: bool = False


def resolve_config(
    file: Path | None, broker: str | None, init_process: Process | None = None
) -> ResolvedConfig:
    """Load `file`, else the file used by the last evictd run, else the defaults.

    `init_process` is the container's process 1, which may be a worker started with `--config`.
    """
    flags = {"broker": broker}
    try:
        file = file or _find_worker_config(init_process)
        checked = check_config_file(file, flags)
        source = str(file or "")
        if isinstance(checked, AcceptedConfig):
            return ResolvedConfig(loaded=checked.loaded, source=source)
        if checked.fallback is None:
            raise checked.error
        loaded, errors = checked.fallback.loaded, tuple(str(checked.error).splitlines())
        return ResolvedConfig(loaded=loaded, source=source, errors=errors, is_last_valid=True)
    except UNUSABLE as error:
        errors = tuple(str(error).splitlines())
    return ResolvedConfig(loaded=_load_fallback(broker), source=str(file or ""), errors=errors)


def _load_fallback(broker: str | None) -> Loaded:
    """Load the defaults with the environment and `--broker`, as far as those are valid."""
    for variables in (dict(os.environ), {}):
        with suppress(*UNUSABLE):
            return load(None, variables=variables, flags={"broker": broker})
    return load(None)


def _find_worker_config(worker: Process | None) -> Path | None:
    """Return a worker's `--config` argument if it is the absolute path of a readable file."""
    if worker is None or not worker.evictd_command:
        return None
    file = Path(worker.option("--config"))
    readable = os.access(file, os.R_OK)  # does not raise for an inaccessible directory
    return file if readable and file.is_absolute() and file.is_file() else None


def probe_unread_file(stack: StackFacts, given: Path | None) -> StackFacts:
    """Add the file that the workers do not read, if `--config` or the working directory has one."""
    if (file := find_unread_file(given, stack.files)) is None:
        return stack
    mode = None
    with suppress(*UNUSABLE):
        mode = rules_of(load(file).configuration, stack.node).mode
    return structs.replace(stack, unread_file=str(file), unread_mode=mode)


@dataclass(frozen=True, kw_only=True)
class ConfigProbe:
    """The configuration's effective thresholds and monitored file systems on this host."""

    facts: ConfigFacts
    thresholds: HardThresholds
    filesystems: tuple[FileSystemFacts, ...] = ()
    unwatched_disks: Mapping[str, str] = field(default_factory=dict)
    excluded_disks: tuple[str, ...] = ()
    process_coverage: tuple[Coverage, ...] = ()
    """The running workloads that `evictProcesses` applies to."""


def probe_config(resolved: ResolvedConfig, node: str) -> ConfigProbe:
    """Sample the host and its workloads, and evaluate the configuration against the sample."""
    loaded = resolved.loaded
    rules = rules_of(loaded.configuration, node)
    sample = sample_host(loaded.configuration, node, with_workloads=True)
    rows = tuple(threshold_rows(rules, sample.observation))
    stopped = read_stopped_pods(loaded.configuration)
    warnings = (*loaded.warnings, *host_warnings(loaded, sample.observation, stopped))
    pods = sample.observation.pods or ()
    carriers = list_outdated_carriers(loaded.configuration, pods)
    facts = ConfigFacts(
        source=resolved.source,
        errors=resolved.errors,
        is_last_valid=resolved.is_last_valid,
        startup_problems=tuple(map(str, find_startup_problems(loaded))),
        keep_errors=tuple(map(str, find_keep_errors(loaded))),
        warnings=tuple(map(str, (*warnings, *find_keep_warnings(loaded)))),
        outdated_carriers=tuple(carriers if rules.profile.attributes_growth else ()),
        mode=rules.mode,
        lines=len(rows),
        failures={name: error for name, error in sample.failures.items() if name not in ENGINES},
        diagnoses=dict(sample.diagnoses),
    )
    filesystems = host.probe_filesystems(loaded.configuration.sources, sample.observation, rows)
    paths = {item.pod.uid: item.paths for item in sample.workloads}
    return ConfigProbe(
        facts=facts,
        thresholds=resolve_hard_thresholds(rules, sample),
        filesystems=tuple(filesystems),
        unwatched_disks=sample.unwatched_disks,
        excluded_disks=loaded.configuration.sources.file_systems.exclude,
        process_coverage=tuple(probe_coverage(loaded.configuration, rules, pods, paths)),
    )


def resolve_hard_thresholds(rules: Rules, sample: HostSample) -> HardThresholds:
    """Convert the first hard memory and PSI thresholds to percentages for this host."""
    readings = effective_readings(rules, sample.observation)
    memory = readings.get(MEMORY_AVAILABLE)

    def percent(signal: str) -> float | None:
        threshold = _find_hard_threshold(rules, signal)
        reading = readings.get(signal)
        if threshold is None or reading is None or not reading.capacity:
            return None
        amount = comparator_for(rules).absolute(threshold.value, reading.capacity)
        return round(100 * float(amount) / reading.capacity, 1)

    stalls = percent(PSI_SIGNAL)
    return HardThresholds(
        memory_percent=percent(MEMORY_AVAILABLE),
        memory_total_mib=None if memory is None else memory.capacity / MIB,
        stall_percent=None if stalls is None else round(100 - stalls, 1),
        swap=SWAP_AVAILABLE in readings,
    )


def _find_hard_threshold(rules: Rules, signal: str) -> Threshold | None:
    return next((item for item in rules.thresholds if item.hard and item.signal == signal), None)
