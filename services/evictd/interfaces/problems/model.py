"""An open problem. Its field names and codes appear in JSON output, and must not change."""

from datetime import datetime
from enum import StrEnum

from msgspec import Struct


class Code(StrEnum):
    """The kinds of problem."""

    START_FAILED = "StartFailed"
    KILLED = "KilledByKernel"
    REMOVED = "VictimRemoved"
    CRASH_LOOP = "MostlyDown"
    STUCK = "StuckAtLimit"
    STALE_PROXY = "StaleProxy"
    RELOAD_FAILED = "ProxyReloadFailed"
    STOPPED = "Stopped"
    DRAINED = "Drained"
    STARTING = "Starting"

    UNRELIEVED = "PressureUnrelieved"
    DISK_FULL = "DiskFull"
    DISK_FILLING = "DiskFilling"
    PRESSURE = "Pressure"
    RECOVERING = "Recovering"
    DATA_DISK_LOW = "DataDiskLow"
    GROWTH = "Growth"

    NO_CANDIDATES = "NoCandidates"
    EXPOSED_STORE = "DataStoreExposed"

    SILENT = "NodeUnknown"
    WORKER_OFFLINE = "WorkerOffline"
    WORKER_FAULT = "WorkerDegraded"
    BRIDGE_DOWN = "BridgeDown"
    GATEWAY_FAULT = "GatewayDegraded"
    NOTIFICATIONS_FAILING = "NotificationsFailing"


class Severity(StrEnum):
    """An urgent problem needs an operator. A routine one is expected, or evictd handles it."""

    URGENT = "urgent"
    ROUTINE = "routine"


class Problem(Struct, frozen=True, kw_only=True, rename="camel"):
    """Something that is wrong on a node now.

    - `subject`: the workload, resource or worker that is affected, or else the node.
    - `since`: its start by the node's clock, or null if the node has not recorded that.
    - `message`: one short sentence. `detail` may add to it, and `remedy` says what ends it.
      Both can be empty.
    - `cause`: tells problems with the same code and subject apart; empty if there is only one.
    """

    code: Code
    subject: str
    severity: Severity = Severity.URGENT
    since: datetime | None
    message: str
    detail: str = ""
    remedy: str
    cause: str = ""

    @property
    def is_urgent(self) -> bool:
        return self.severity is Severity.URGENT

    def __str__(self) -> str:
        return f"{self.message}: {self.detail}" if self.detail else self.message
