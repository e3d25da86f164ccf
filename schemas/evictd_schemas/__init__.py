"""evictd's MQTT messages as msgspec Structs, and their topics.

An external program needs only this package and an MQTT client to work with evictd.
"""

from evictd_schemas import topics
from evictd_schemas.common import (
    Condition,
    Metadata,
    Moment,
    Number,
    ObjectReference,
    OwnerReference,
    PodReference,
    PodTarget,
    Segment,
    Target,
    Timestamp,
    Uid,
)
from evictd_schemas.decision import (
    AbsentPod,
    Decision,
    Fall,
    PassedOver,
    PastEvictions,
    RankedPod,
    WishAnswer,
)
from evictd_schemas.disk import Growth, Loss, ReclaimOutcome
from evictd_schemas.events import Event, GatewayStatus, WorkerStatus
from evictd_schemas.eviction import (
    API_VERSION,
    Eviction,
    EvictionRequest,
    EvictionRequestSpec,
    EvictionSpec,
    EvictionStatus,
    Forced,
    LabelSelector,
    Reason,
    Registration,
    Report,
    RequesterStatus,
    RequestStatus,
    ResponderStatus,
    Setback,
    TargetResponder,
)
from evictd_schemas.forecast import GrowthForecast
from evictd_schemas.inventory import DiskInventory, DiskItem, FileSystemInventory, UsageChange
from evictd_schemas.observation import (
    Container,
    ContainerStatistics,
    DeclaredResponder,
    FileSystemStatistics,
    HostProcess,
    Layout,
    MemoryStatistics,
    Observation,
    Pod,
    PodResources,
    PodStatistics,
    ProcessStatistics,
    Resources,
    SignalReading,
    Toleration,
    TrackedProcess,
    Volume,
    VolumeStatistics,
)
from evictd_schemas.oom_kills import OomKill
from evictd_schemas.orders import (
    AcceptedHolds,
    AddressChange,
    Kept,
    Order,
    OrderStatus,
    StepOutcome,
    Stopped,
    Wish,
)
from evictd_schemas.pressure import NodeCondition, Pressure, Term, ThresholdStatus
from evictd_schemas.relief import Cause, Relief, Shortfall, SuspectedLeak
from evictd_schemas.reload import ConfigurationStatus, ReloadRequest

# Descriptive aliases. The original names remain supported and appear in the JSON Schemas.
DiskDecline = Loss
DiskGrowth = Growth
OperatorCommand = Wish
OperatorCommandStatus = WishAnswer
PendingRestore = AbsentPod
RetryableFailure = Setback
SkippedWorkload = PassedOver
StopHistory = Fall
ThresholdTerm = Term

__all__ = [
    "topics",
    "API_VERSION",
    "AbsentPod",
    "AcceptedHolds",
    "AddressChange",
    "Condition",
    "ConfigurationStatus",
    "Container",
    "ContainerStatistics",
    "Decision",
    "DeclaredResponder",
    "DiskInventory",
    "DiskItem",
    "FileSystemInventory",
    "UsageChange",
    "Event",
    "Eviction",
    "EvictionRequest",
    "EvictionRequestSpec",
    "EvictionSpec",
    "EvictionStatus",
    "Fall",
    "FileSystemStatistics",
    "Forced",
    "Growth",
    "HostProcess",
    "Kept",
    "LabelSelector",
    "Layout",
    "Loss",
    "MemoryStatistics",
    "Metadata",
    "Moment",
    "NodeCondition",
    "Number",
    "ObjectReference",
    "Observation",
    "OomKill",
    "Order",
    "OrderStatus",
    "OwnerReference",
    "PassedOver",
    "PastEvictions",
    "Pod",
    "PodReference",
    "PodResources",
    "PodStatistics",
    "PodTarget",
    "Pressure",
    "ProcessStatistics",
    "RankedPod",
    "Reason",
    "ReclaimOutcome",
    "Registration",
    "Cause",
    "Relief",
    "SuspectedLeak",
    "GrowthForecast",
    "ReloadRequest",
    "Report",
    "RequestStatus",
    "RequesterStatus",
    "Resources",
    "ResponderStatus",
    "Segment",
    "Setback",
    "Shortfall",
    "SignalReading",
    "StepOutcome",
    "Stopped",
    "Target",
    "TargetResponder",
    "Term",
    "ThresholdStatus",
    "Timestamp",
    "Toleration",
    "TrackedProcess",
    "Uid",
    "Volume",
    "VolumeStatistics",
    "Wish",
    "WishAnswer",
    "WorkerStatus",
    "GatewayStatus",
    "DiskDecline",
    "DiskGrowth",
    "OperatorCommand",
    "OperatorCommandStatus",
    "PendingRestore",
    "RetryableFailure",
    "SkippedWorkload",
    "StopHistory",
    "ThresholdTerm",
]
