"""The lasting states that the evictor lists in its Decision."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import OneOf, Timestamp


class Concern(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A state that has held without a break from `since` until the latest sample."""

    kind: Annotated[str, OneOf("ConcernKind")]
    since: Timestamp
    """When the state began."""
    subject: str = ""
    """The signal for `Unrelieved`, `DiskFull` and `DiskFilling`, the service for `Unlisted` and
    `ExposedStore`, nothing for `NoCandidates`, and otherwise the workload.
    """
    workload: str = ""
    """For a signal, the workload that causes the state or, for starvation, suffers it, if known."""
    hard: bool = False
    """The unrelieved threshold is a hard one."""
    detail: str = ""
    """A clause for people, with what only the evictor knows."""
    advice: str = ""
    """A clause for people, with the remedy."""
