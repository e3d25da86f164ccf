"""Say in a notification's title what an event means for the operator."""

from evictd.core.events.cleanups import CleanupEvent
from evictd.core.events.definition import EventData
from evictd.core.events.evictions import (
    Evicted,
    EvictionFailed,
    EvictionLoop,
    EvictionRequested,
    ProcessEvicted,
    ProcessEvictionFailed,
)
from evictd.core.events.kernel import OOMKillLoop, SystemOOM
from evictd.core.events.pressure import EvictionDidNotHelp, NothingLeftToEvict, WouldEvict
from evictd.core.events.restores import (
    AddressChanged,
    ProxyReloaded,
    ProxyReloadFailed,
    Restored,
    StillDrained,
    StillStopped,
)
from evictd.core.events.warnings import (
    DiskFilling,
    DiskFull,
    LeakSuspected,
    RestartAboveIgnored,
    StuckAtLimit,
)
from evictd.core.events.workers import ProtectionDegraded
from evictd.core.signals.data_disks import describe_place
from evictd.core.signals.names import PID_AVAILABLE, Resource, resource_of

DEGRADED_TITLE = "protection is degraded"
WORK_LOST = ", and work may have been lost"


def build_title(data: EventData, subject: str) -> str:
    """Return the title of a notice. An event that has no wording here is named by its own title."""
    name = subject or "a workload"
    return (
        _name_stop(data, name)
        or _name_failure(data, name)
        or _name_return(data, name)
        or _name_warning(data, name, subject)
        or ": ".join(filter(None, (data.title, subject)))
    )


def _name_stop(data: EventData, name: str) -> str | None:
    match data:
        case Evicted():
            title = f"{name} was {'restarted' if data.restarting else 'stopped'}"
            return title + WORK_LOST if data.warnings else title
        case ProcessEvicted():
            return f"a runaway process in {name} was ended"
        case EvictionLoop(service=None):
            return f"{name} keeps being evicted"
        case EvictionLoop():
            return f"processes in {name} keep running away"
        case WouldEvict(offender=cause) | EvictionRequested(offender=cause):
            if cause and cause.program:
                return f"a runaway process in {cause.workload} would have been ended"
            return f"{name} would have been stopped"
    return None


def _name_failure(data: EventData, name: str) -> str | None:
    match data:
        case ProcessEvictionFailed(needs_operator=True):
            return f"{name} has lost a process, and may need a restart"
        case ProcessEvictionFailed():
            return f"{name} was stopped"
        case EvictionFailed():
            return f"{name} could not be evicted"
        case EvictionDidNotHelp():
            return f"stopping other workloads did not help {name}"
        case NothingLeftToEvict():
            return "eviction cannot relieve the pressure"
    return None


def _name_return(data: EventData, name: str) -> str | None:
    match data:
        case Restored():
            return f"{name} is running again"
        case StillStopped():
            return f"{name} is still stopped"
        case StillDrained():
            return "the host is still drained"
        case AddressChanged():
            return f"{name} has a new address"
        case ProxyReloaded():
            return f"{name} was reloaded"
        case ProxyReloadFailed():
            return f"{name} could not be reloaded"
    return None


def _name_warning(data: EventData, name: str, subject: str) -> str | None:
    match data:
        case LeakSuspected():
            return f"{name} may be leaking"
        case StuckAtLimit():
            limit = "PID" if data.signal == PID_AVAILABLE else "memory"
            return f"{name} is stuck at its {limit} limit"
        case DiskFilling() | DiskFull():
            return _name_disk_warning(data, subject)
        case CleanupEvent():
            return "data was deleted to free disk space"
        case SystemOOM() | OOMKillLoop():
            return _name_kill(data, subject)
        case ProtectionDegraded() | RestartAboveIgnored():
            return DEGRADED_TITLE
    return None


def _name_disk_warning(data: DiskFilling | DiskFull, writer: str) -> str:
    signal = data.signal or ""
    place, is_inodes = describe_place(signal), resource_of(signal) is Resource.INODES
    if isinstance(data, DiskFull):
        return f"no inode is left{place}" if is_inodes else f"the disk{place} is full"
    title = f"inodes are running out{place}" if is_inodes else f"the disk{place} is filling up"
    if writer:
        title = f"{writer} is {'using up the inodes' if is_inodes else 'filling the disk'}{place}"
    return f"{title}, and little time is left" if data.urgent else title


def _name_kill(data: SystemOOM | OOMKillLoop, subject: str) -> str:
    if not subject:
        return "the kernel killed a process"
    if isinstance(data, OOMKillLoop):
        return f"the kernel keeps killing processes in {subject}"
    victim = subject if data.ended else f"a process in {subject}"
    place = " at its memory limit" if data.is_at_own_limit else ""
    return f"the kernel {'probably ' if data.likely else ''}killed {victim}{place}"
