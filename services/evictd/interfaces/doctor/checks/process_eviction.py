"""Check that the collector and the responder have the rights that `evictProcesses` needs.

With that setting, evictd ends one runaway process instead of stopping its whole workload. The
collector must be able to inspect the workloads' processes, and the responder to signal them.
"""

from collections.abc import Iterator

from msgspec import Struct

from evictd.interfaces.doctor.checks import rights
from evictd.interfaces.doctor.checks.findings import Finding, note, ok
from evictd.interfaces.doctor.checks.process_coverage import Coverage, check_coverage

CHECK = "process eviction"
IMPACT = "evictProcesses may have no effect, so that whole workloads are evicted"


class ProcessEvictionFacts(Struct, frozen=True, kw_only=True):
    """The top-level setting, the running workloads that any setting applies to, and the rights.

    A worker's rights are None if its process is not visible.
    """

    is_enabled: bool = False
    workloads: tuple[Coverage, ...] = ()
    collector: rights.WorkerRights | None = None
    responder: rights.WorkerRights | None = None


def check_process_eviction(facts: ProcessEvictionFacts) -> Iterator[Finding]:
    """Report missing rights as notes, because evictions still protect the host without them."""
    if not (facts.is_enabled or facts.workloads):
        return
    missing = list(list_missing_rights(facts))
    for text, remedy in missing:
        yield note(CHECK, text, means=IMPACT, remedy=f"{remedy}; or remove `evictProcesses`")
    if missing:
        return
    if facts.collector and facts.responder:
        yield ok(CHECK, "evictd has the rights for evictProcesses")
    yield from check_coverage(facts.workloads)


def list_missing_rights(facts: ProcessEvictionFacts) -> rights.MissingRights:
    """Yield what the visible workers lack, whether or not the setting is in use."""
    if facts.collector is not None:
        yield from rights.list_missing_to_see(facts.collector)
        yield from rights.list_missing_to_inspect(facts.collector)
    if facts.responder is not None:
        yield from rights.list_missing_to_see(facts.responder)
        yield from rights.list_missing_to_signal(facts.responder)
