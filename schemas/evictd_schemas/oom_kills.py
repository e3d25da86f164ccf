"""What is known about a kill by the kernel's OOM killer."""

from msgspec import Struct

from evictd_schemas.common import PodReference, Timestamp


class OomKill(Struct, frozen=True, kw_only=True, rename="camel"):
    """The kernel killed `killed` processes of one workload or host process at about `time`.

    - `pod`: the victim, or None if it is unknown. `likely` means that it is inferred, not counted.
    - `ended`: the victim has ended. Otherwise it survived the loss of these processes.
    - `limit`: `workload` for its own limit of `limit_bytes`, `host`, or `unknown`.
    - `times`: how often this has happened to that name, without a day's pause.
    - `listed`: the victim is a service that is opted in or protected. Only then are `runtime`,
      `runtime_id` and `runtime_name` set, as in its pod.
    """

    pod: PodReference | None
    time: Timestamp
    message: str = ""
    killed: int = 1
    likely: bool = False
    ended: bool = False
    limit: str = "unknown"
    limit_bytes: int | None = None
    times: int = 1
    listed: bool = False
    runtime: str = ""
    runtime_id: str = ""
    runtime_name: str = ""
