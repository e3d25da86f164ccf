"""The lasting states that the evictor lists in its Decision."""

from msgspec import Struct

from evictd_schemas.common import Timestamp


class Concern(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A state that has held without a break from `since` until the latest sample.

    `kind` says what the `subject` is:

    - A signal: `Unrelieved` pressure on a `hard` or soft threshold, `DiskFull`, or `DiskFilling`
      within hours. `workload` is the one that causes it or, for starvation, suffers it, if known.
    - A workload: `Growth`, `Stuck` at its own limit, or a `CrashLoop` with long waits.
    - A service: `Unlisted`, or an `ExposedStore` that `lastResort` may stop.
    - Empty: `NoCandidates`.

    `detail` and `advice` are clauses for people, with what only the evictor knows.
    """

    kind: str
    since: Timestamp
    subject: str = ""
    workload: str = ""
    hard: bool = False
    detail: str = ""
    advice: str = ""
