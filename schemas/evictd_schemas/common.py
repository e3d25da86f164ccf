"""Types that several messages share: timestamps, references, conditions and metadata.

The Structs check only types. Values are validated by evictd, so that an invalid message gets
all of its field errors at once.
"""

from datetime import datetime
from typing import Annotated

from msgspec import Meta, Struct

Timestamp = Annotated[datetime, Meta(tz=True)]
"""An RFC 3339 timestamp with a time zone. evictd writes UTC."""

_FORBIDDEN_CHARACTERS = r"/+#\s\u0000-\u001f\u007f-\u009f"

Segment = Annotated[
    str,
    Meta(
        extra_json_schema={
            "minLength": 1,
            "maxLength": 253,
            "pattern": f"^[^${_FORBIDDEN_CHARACTERS}][^{_FORBIDDEN_CHARACTERS}]*$",
        }
    ),
]
"""A name used as one MQTT topic level. The limits are enforced by validation, not by decoding."""

Uid = Annotated[
    str,
    Meta(
        extra_json_schema={
            "pattern": "^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$"
        }
    ),
]
"""A lower-case UUID that identifies one instance of a workload or object. Decoding does not check
it.
"""


class OneOf(str):
    """Names the enum in `values` that lists a string field's values, for the exported schemas.

    Decoding ignores it, so a value that a later release adds is still read. It holds a name instead
    of the class, so that importing the messages does not build every enum.
    """

    __slots__ = ()


Presence = Annotated[str, OneOf("PresenceStatus")]
"""The connection status of a worker or a registered responder."""

Epoch = int
"""Identifies one run of the publisher, and is higher for a later one, such as its start time in
milliseconds. 0 if the publisher does not number its messages.
"""
Revision = int
"""Rises with each message within one `epoch`, so that a reader can drop an outdated one."""
ConnectionNumber = int
"""Counts the broker connections within one `epoch`, so that a reader can drop the last will of an
earlier one.
"""
SELF_DESCRIBING_TYPES = ("Epoch", "Revision", "ConnectionNumber")
"""The aliases whose docstring describes every field of that type."""

Number = int | float
"""A numeric amount. Bytes and counts are written as integers."""


class Moment(Struct, frozen=True, kw_only=True, rename="camel"):
    """An instant on the wall clock and the boot clock, so that durations survive clock jumps."""

    time: Timestamp
    """The reading of the wall clock."""
    boot_id: str | None = None
    """Changes with each boot of the node. None if unknown, which leaves only the wall clock."""
    uptime_seconds: float | None = None
    """The time since the node booted. It is comparable only within one `boot_id`."""


class PodReference(Struct, frozen=True, kw_only=True, rename="camel"):
    """Identifies one workload instance."""

    namespace: Segment
    """The workload's group, such as its Compose project."""
    name: Segment
    """Unique within the namespace, and the same after a restart. History is tracked by it."""
    uid: str
    """A UUID that differs for each run of the workload, and that every action checks. It is
    `unattributed` for `host/unattributed`, which stands for growth that no workload explains.
    """


class ObjectReference(Struct, frozen=True, kw_only=True, rename="camel"):
    """A reference from a request's status to its Eviction."""

    namespace: str
    """That of the target, and the `{namespace}` in the Eviction's topic."""
    name: str
    """The `{name}` in the Eviction's topic, such as `pod-1-web`."""
    uid: str
    """The Eviction's `metadata.uid`, which tells it from a later one with the same name."""


class PodTarget(Struct, frozen=True, kw_only=True, rename="camel"):
    """The pod to evict. It is in the same namespace as the request or Eviction."""

    name: Segment = ""
    """The workload's `name` in the node's observation."""
    uid: Uid = ""
    """The workload's `uid` in the node's observation. No other instance is evicted."""


class Target(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The object to evict."""

    pod: PodTarget | None = None
    """The workload instance, which is the only supported kind of target."""


class Condition(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A Kubernetes condition on a request or an Eviction. Timestamps have whole seconds."""

    type: Annotated[str, OneOf("RequestConditionType")] = ""
    """At most one of the two types is True, and it tells how the eviction ended."""
    status: Annotated[str, OneOf("ConditionStatus")] = ""
    reason: Annotated[str, OneOf("ConditionReason")] = ""
    message: str = ""
    """The reason in words, which can change between releases."""
    last_transition_time: Timestamp | None = None
    """When `status` last changed."""
    observed_generation: int | None = None
    """The object's generation from which it was derived."""


class OwnerReference(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A reference from an Eviction to an EvictionRequest for the same target."""

    api_version: str = ""
    """That of the request, `lifecycle.k8s.io/v1alpha1`."""
    kind: str = ""
    """The type of the owner, which is `EvictionRequest`."""
    name: str = ""
    """The last level of the request's topic."""
    uid: str = ""
    """The `uid` in the request's status."""


class Metadata(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The subset of the Kubernetes ObjectMeta that evictd uses."""

    name: str = ""
    """The `{name}` in the topic. A request may omit it."""
    namespace: str = ""
    """The `{namespace}` in the topic, which is also the target's. A request may omit it."""
    uid: str = ""
    """Assigned by the controller. A report must quote that of its Eviction."""
    generation: int = 0
    """Rises with each change of the spec."""
    creation_timestamp: Timestamp | None = None
    """When the controller first saw or created the object."""
    deletion_timestamp: Timestamp | None = None
    """Set while Kubernetes is deleting the object."""
    labels: dict[str, str] = {}
    """On an Eviction, each participant's name with `requester`, `responder` or
    `requester-responder`.
    """
    annotations: dict[str, str] = {}
    """Free-form text by key, as in Kubernetes."""
    owner_references: tuple[OwnerReference, ...] = ()
    """On an Eviction, the requests that keep it from being deleted."""
