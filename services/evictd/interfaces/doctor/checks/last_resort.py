"""Check that the responder has the rights that `lastResort` needs.

`lastResort` handles memory pressure whose *cause* evictd may not normally stop, such as an unlisted
container or a host process. With `steer`, the responder raises the cause's OOM score, so that the
kernel kills it first. With `evict`, it also stops the cause at a hard threshold.
"""

from collections.abc import Iterator

from msgspec import Struct

from evictd.core.compiled_config import LastResort
from evictd.interfaces.doctor.checks import rights
from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem

CHECK = "last resort"
EFFECTS = {
    LastResort.STEER: "raises the OOM score of the cause",
    LastResort.EVICT: "raises the OOM score of the cause, and stops it at a hard threshold",
}
CANNOT_STEER = "the kernel may kill a protected workload instead of the cause of the pressure"
CANNOT_EVICT = "a leaking host process is left to the kernel"


class LastResortFacts(Struct, frozen=True, kw_only=True):
    """The setting, whether the mode is `act`, and the responder's rights if it is visible."""

    setting: LastResort = LastResort.NONE
    acts: bool = False
    responder: rights.WorkerRights | None = None


def check_last_resort(facts: LastResortFacts) -> Iterator[Finding]:
    """Report missing rights: as problems in `act` mode, and otherwise as notes."""
    if facts.setting is LastResort.NONE or facts.responder is None:
        return
    missing = list(_list_missing_rights(facts.setting, facts.responder))
    for text, means, remedy in missing:
        report = problem if facts.acts else note
        yield report(CHECK, text, means=means, remedy=f"{remedy}; or set `lastResort: none`")
    if not missing:
        when = "" if facts.acts else "in act mode, "
        yield ok(CHECK, f"{facts.setting}: {when}the responder {EFFECTS[facts.setting]}")


def _list_missing_rights(
    setting: LastResort, responder: rights.WorkerRights
) -> Iterator[tuple[str, str, str]]:
    """Yield what is missing, its consequence and the remedy."""
    for list_missing in (rights.list_missing_to_see, rights.list_missing_to_steer):
        for text, remedy in list_missing(responder):
            yield text, CANNOT_STEER, remedy
    if setting is LastResort.EVICT:
        for text, remedy in rights.list_missing_to_signal(responder):
            yield text, CANNOT_EVICT, remedy
