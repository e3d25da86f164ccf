"""Well-known names and limits of the eviction protocol.

`Policy` has one field for each way in which evictd differs from the upstream Kubernetes controller.
Code tests those fields, never which policy is in use. Extensions that upstream has no field for
(request types, per-responder deadlines, `pointOfNoReturn`) need no switch.
"""

from datetime import timedelta
from enum import StrEnum

from msgspec import Struct

from evictd_schemas.values.eviction import ResponderState
from evictd_schemas.values.worker_status import PresenceStatus

ROUND_PAUSE_SECONDS = 30.0
"""The backoff after all responders finish without evicting the target. It doubles each round."""
ROUND_PAUSE_SECONDS_MAX = 1800.0
"""The longest backoff between two attempts to evict a target."""
COLLECTION_SECONDS = 60.0
"""How long a finished Eviction outlives its last request, so that subscribers see the result."""
FINISHED_KEPT_MAX = 5
"""Finished Evictions kept per target while it has requests. Dry runs are counted separately."""
SUCCESS_KEPT_SECONDS = 86_400.0
"""A successful Eviction is deleted after this long, even if its requests are never deleted."""
REPORT_PAUSE_SECONDS = 20.0
"""The interval between Eviction updates for routine progress, unless a deadline is sooner."""

CENTRAL_NODE = "fleet-center"
"""The node name of a fleet's central clients, so that their gateway replaces no node's."""
DEFAULT_PRIORITY = 100
NODE_PRESSURE = "evictd.io/node-pressure"
"""The requester name that the evictor uses when the node is under resource pressure."""
LOCAL_STORAGE = "evictd.io/local-storage"
"""The requester name that the evictor uses when a workload exceeds its storage limit."""
RESTART_ABOVE = "evictd.io/restart-above"
"""The requester name that the evictor uses when a workload stays above its `restartAbove`."""
PRESSURE_REQUESTERS = (NODE_PRESSURE, LOCAL_STORAGE, RESTART_ABOVE)
OWN_DOMAIN = "evictd.io"
"""The domain of evictd's own requesters and operators."""
KUBERNETES_REQUEST_PREFIX = "kubernetes:"
"""Marks a request on the bus as the copy of a custom resource."""
CLI_PARTICIPANT = "evictd.io/cli"
"""The sender name in the MQTT topics of all eviction requests and commands from the CLI."""
EXPECTED_MAX = timedelta(seconds=315_360_000)
"""How far in the future a responder's expected completion time may be: ten years."""
CAUSE_DETAIL_LENGTH_MAX = 500
"""The longest `setback.causeDetail` in a responder's report, in characters."""
MESSAGE_LENGTH_MAX = 4000
"""The EvictionRequest API's size limit for a responder's message."""
HEARTBEAT_SECONDS = 180.0
"""The expected heartbeat interval of a responder that did not register one."""


class Policy(Struct, frozen=True, kw_only=True):
    """Controller behavior that differs between Kubernetes (the defaults) and evictd.

    - `requires_dns_names`: otherwise a name may be any valid topic level.
    - `requires_newer_observation`: only an observation newer than the request shows a missing pod.
    - `waits_for_termination`: wait for an observation after the last responder completes, and for a
      terminating pod after a withdrawal.
    - `tracks_terminal_phase_time`: time the wait for a final report from when a terminal phase was
      first seen, as if that were a deletion timestamp.
    - `refuses_protected_targets`: refuse critical or protected targets and shortened grace periods.
    - `counts_refused_requests`: refused requests still count alongside valid ones.
    - `keeps_success`: a successful request stays successful even if its spec changes.
    - `keeps_deleted_owners`: deleted requests remain owners; otherwise only while no other request
      exists.
    - `collects_unfinished`: delete an Eviction without owners even if it has not finished.
    """

    requires_dns_names: bool = True
    requires_newer_observation: bool = False
    waits_for_termination: bool = False
    tracks_terminal_phase_time: bool = False
    refuses_protected_targets: bool = False
    counts_refused_requests: bool = True
    keeps_success: bool = False
    keeps_deleted_owners: bool = True
    round_pause_seconds: float = 0.0
    round_pause_seconds_max: float = 0.0
    collection_seconds: float = 0.0
    collects_unfinished: bool = True
    finished_kept_max: int | None = None
    success_kept_seconds: float | None = None
    report_pause_seconds: float = 0.0


UPSTREAM = Policy()
"""The behavior of the Kubernetes EvictionRequest controller."""

EVICTD = Policy(
    requires_dns_names=False,
    requires_newer_observation=True,
    waits_for_termination=True,
    tracks_terminal_phase_time=True,
    refuses_protected_targets=True,
    counts_refused_requests=False,
    keeps_success=True,
    keeps_deleted_owners=False,
    round_pause_seconds=ROUND_PAUSE_SECONDS,
    round_pause_seconds_max=ROUND_PAUSE_SECONDS_MAX,
    collection_seconds=COLLECTION_SECONDS,
    collects_unfinished=False,
    finished_kept_max=FINISHED_KEPT_MAX,
    success_kept_seconds=SUCCESS_KEPT_SECONDS,
    report_pause_seconds=REPORT_PAUSE_SECONDS,
)
"""The behavior of evictd's controller."""


ONLINE_STATUSES = frozenset({PresenceStatus.INIT, PresenceStatus.READY})
"""The statuses in which a worker or responder is connected and can take work."""


FINAL_STATES = frozenset(
    {ResponderState.INTERRUPTED, ResponderState.CANCELED, ResponderState.COMPLETED}
)


class ParticipantRole(StrEnum):
    """The label value that marks a name as an Eviction's requester, responder or both."""

    REQUESTER = "requester"
    RESPONDER = "responder"
    BOTH = "requester-responder"
