"""Warn if the evictd that runs on this host cannot act on the settings that a command uses.

It may read another file than the command (the *service file*), lack a right, or miss a container
engine. The checks concern the running workers, which may have other rights than the command.
"""

import os
import shlex
import shutil
import sys
from contextlib import suppress
from pathlib import Path

from evictd.app.config_files import find_last_used_file
from evictd.app.host_discovery import engine_address
from evictd.interfaces.doctor.checks.engine_choice import check_engine_choice
from evictd.interfaces.doctor.checks.process_eviction import (
    ProcessEvictionFacts,
    list_missing_rights,
)
from evictd.interfaces.doctor.probes import processes
from evictd.interfaces.doctor.probes.engine_choice import probe_engine_choice
from evictd.interfaces.views.configuration.suggested_entries import SuggestedEntry, suggest_entries
from evictd_schemas import Observation
from evictd_schemas.configuration import Configuration

STACK_PROXY = "engine-to-stop"
"""The socket proxy of the Compose stack's responder. Commands do not use it themselves."""


def find_service_file(configuration: Configuration) -> Path | None:
    """Return the file that this host's evictd was started with; None if none is known."""
    named = os.environ.get("EVICTD_CONFIG")
    return (
        find_last_used_file() or _find_unit_file(configuration) or (Path(named) if named else None)
    )


def _find_unit_file(configuration: Configuration) -> Path | None:
    """Read the unit's command line, which unlike its state directory is open to every user."""
    running = processes.list_processes(Path(configuration.sources.proc_path))
    files = (Path(item.option("--config")) for item in running if item.is_evictd_unit)
    return next(filter(Path.is_absolute, files), None)


def find_writable_path(file: Path) -> Path:
    """Return `file`, or its path below the working directory if only that can be written.

    The Compose stack mounts the checkout's `deploy` twice, and read-only where the workers read it.
    """
    nearby = Path(file.parent.name, file.name)
    with suppress(OSError):
        if not os.access(file.parent, os.W_OK) and os.access(nearby.parent, os.W_OK):
            return nearby if nearby.parent.samefile(file.parent) else file
    return file


def format_command(*arguments: str | Path, writes: Path | None = None) -> str:
    """Return an evictd command that can be pasted into this shell. It changes the file `writes`."""
    program = Path(sys.argv[0])
    is_on_path = program.name != "evictd" or shutil.which("evictd")
    is_denied = writes is not None and os.geteuid() != 0 and not os.access(writes.parent, os.W_OK)
    sudo = ["sudo"] if is_denied or "SUDO_USER" in os.environ else []
    return shlex.join([*sudo, "evictd" if is_on_path else str(program), *map(str, arguments)])


def explain_process_eviction(configuration: Configuration) -> str:
    """Say which rights the running workers lack for `evictProcesses`; empty if they have all."""
    proc = Path(configuration.sources.proc_path)
    running = processes.list_processes(proc)
    facts = ProcessEvictionFacts(
        collector=processes.read_rights(running, proc, "collector"),
        responder=processes.read_rights(running, proc, "responder"),
    )
    missing, _ = next(list_missing_rights(facts), ("", ""))
    if not missing:
        return ""
    is_root = all(rights.is_root for rights in (facts.collector, facts.responder) if rights)
    return (
        f"evictProcesses has no effect{'' if is_root else ' on the workloads of other users'}, "
        f"because {missing}; `evictd doctor` prints the fix"
    )


def suggest_for_host(
    configuration: Configuration, observation: Observation
) -> list[SuggestedEntry]:
    """Suggest entries. Behind a socket proxy, which forbids `exec`, they run no command."""
    pods = observation.pods or ()
    is_remote = not (engine_address(configuration) or "unix:").startswith("unix:")
    has_proxy = any(pod.name == STACK_PROXY for pod in pods)
    return list(suggest_entries(configuration, pods, runs_commands=not (is_remote or has_proxy)))


def describe_missed_containers(configuration: Configuration) -> str:
    """Say why evictd cannot find the engine of running containers, and what to do; else empty."""
    running = processes.list_processes(Path(configuration.sources.proc_path))
    findings = check_engine_choice(probe_engine_choice(configuration, running))
    return "; ".join(f"{finding.text}; {finding.remedy}" for finding in findings)
