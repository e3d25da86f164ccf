"""Tell evictd's broker from the other Mosquitto processes of a host. All functions block."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from evictd.app.credentials import state_directory_of
from evictd.app.runtimes import broker_units
from evictd.bus.address import parse_address
from evictd.bus.broker.directory import BrokerDirectory
from evictd.config import is_owned
from evictd.core.errors import EvictdError
from evictd.interfaces.doctor.probes.processes import BROKERS, Process
from evictd.runtimes import Listing
from evictd.runtimes.docker.protection import OWN_ROLES
from evictd.runtimes.processes import PROCESS_ERRORS
from evictd.system.procfs import parse_process_stat
from evictd.workers.collector.workload_processes.procfs import ProcessFiles
from evictd_schemas.configuration import Configuration


def find_broker_processes(
    configuration: Configuration, running: Sequence[Process], listing: Listing | None
) -> tuple[Process, ...]:
    """Return the processes that run the configured broker. `listing` has the engine's containers.

    If the facts that could rule out a Mosquitto process are unreadable, it is included.
    """
    proc = Path(configuration.sources.proc_path)
    brokers = [process for process in running if process.name in BROKERS]
    if is_owned(configuration.broker):
        parents = {process.pid for process in running if process.evictd_command[:1] == ("up",)}
        children = (process for process in brokers if process.parent_pid in parents)
        return tuple(child for child in children if _is_recorded(configuration, proc, child))
    address, is_local = parse_address(configuration.broker or ""), bool(broker_units(configuration))
    pods = {item.pod.runtime_id: item.pod for item in listing.workloads} if listing else {}

    def is_configured(process: Process) -> bool:
        if (pod := pods.get(process.container)) and pod.managed_by in OWN_ROLES.values():
            return True
        if is_local:
            return _may_listen(proc, process, address.port)
        # A host name without a dot is a container's, so any unknown container could be the broker.
        return bool(process.container) and pod is None and "." not in address.host

    return tuple(filter(is_configured, brokers))


def _is_recorded(configuration: Configuration, proc: Path, process: Process) -> bool:
    """Return whether this is the broker process that evictd has recorded; True if unknown.

    It compares start times, which unlike PIDs are the same inside and outside a container.
    """
    path = proc / f"{process.pid}/stat"
    with suppress(EvictdError, OSError):
        recorded = BrokerDirectory(state_directory_of(configuration)).record().get("started")
        return parse_process_stat(path.read_text(errors="replace"), path).start_ticks == recorded
    return True


def _may_listen(proc: Path, process: Process, port: int) -> bool:
    try:
        return port in ProcessFiles(proc).list_listening_ports(process.pid)
    except PROCESS_ERRORS:
        has_exited = not (proc / str(process.pid)).exists()
        return not (process.container or has_exited)
