"""The lasting consequences of stops and kills, as the responder lists them in its status."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import OneOf, PodReference, Timestamp


class Outage(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that should run, but is down."""

    pod: PodReference
    """The instance that had ended by `time`."""
    cause: Annotated[str, OneOf("OutageCause")]
    failure: Annotated[str, OneOf("OutageFailure")]
    time: Timestamp
    """When the cause happened."""
    since: Timestamp
    """When it was found down."""
    recovering: bool = False
    """It runs again, but has not been ready for long enough."""
    runtime: str = ""
    """As in its pod, or empty if unknown."""
    runtime_name: str = ""
    """As in its pod, or empty if unknown."""
    likely: bool = False
    """The kernel's kill is inferred, not counted."""
    project_stopped: bool = False
    """The rest of a removed workload's project was stopped, as by `compose down`."""


class StaleProxy(Struct, frozen=True, kw_only=True, rename="camel"):
    """A running proxy that may still use the former addresses of other workloads."""

    pod: PodReference
    """The proxy's instance."""
    since: Timestamp
    """When the first of those addresses changed."""
    upstreams: tuple[str, ...] = ()
    """The workloads whose addresses have changed."""
    command: str = ""
    """A shell command for the host that makes the proxy resolve their names again."""
    reload_error: str = ""
    """Why its `reloadCommand` has failed. Empty if it has none."""
