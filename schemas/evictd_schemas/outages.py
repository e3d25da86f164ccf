"""The lasting consequences of stops and kills, as the responder lists them in its status."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import PodReference, Timestamp, words


class Outage(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that should run, but has been found down at `since`.

    `cause` is what happened at `time`, and `pod` is the instance that had ended by then:

    - `Start`: evictd started the workload.
    - `OomKill`: the kernel killed it, or probably did if `likely` is set.
    - `Stop`: evictd stopped it, and meant to restore it. The `failure` is then `Removed`, and
      `project_stopped` means that the rest of its project was stopped, as by `compose down`.

    `recovering` means that it runs again, but has not been ready for long enough. `runtime` and
    `runtime_name` are as in its pod, or empty if unknown.
    """

    pod: PodReference
    cause: Annotated[str, words("Start", "OomKill", "Stop")]
    failure: Annotated[str, words("Crashing", "Exited", "Unhealthy", "Removed")]
    time: Timestamp
    since: Timestamp
    recovering: bool = False
    runtime: str = ""
    runtime_name: str = ""
    likely: bool = False
    project_stopped: bool = False


class StaleProxy(Struct, frozen=True, kw_only=True, rename="camel"):
    """A running proxy that may still use the former addresses of the workloads in `upstreams`.

    `command` is a shell command for the host that makes the proxy resolve their names again.
    `reload_error` says why its `reloadCommand` has failed, and is empty if it has none.
    """

    pod: PodReference
    since: Timestamp
    upstreams: tuple[str, ...] = ()
    command: str = ""
    reload_error: str = ""
