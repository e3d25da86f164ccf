"""Check that the responder has the rights that `lastResort` needs."""

from collections.abc import Iterator

from msgspec import Struct

from evictd.core.compiled_config import LastResort
from evictd.doctor.checks.findings import Finding, note, ok, problem

CHECK = "last resort"
CAP_DAC_OVERRIDE, CAP_KILL = 1, 5
EFFECTS = {
    LastResort.STEER: "raises the OOM score of the cause",
    LastResort.EVICT: "raises the OOM score of the cause, and stops it at a hard threshold",
}
CANNOT_STEER = "the kernel may kill a protected workload instead of the cause of the pressure"
CANNOT_EVICT = "a leaking host process is left to the kernel"


class ResponderRights(Struct, frozen=True, kw_only=True):
    """What the running responder process may do to others.

    `capabilities` is its effective set as a bit mask. `apparmor_profile` is None unless one is
    enforced.
    """

    capabilities: int
    sees_host_processes: bool = True
    apparmor_profile: str | None = None

    def has(self, capability: int) -> bool:
        return bool(self.capabilities >> capability & 1)


class LastResortFacts(Struct, frozen=True, kw_only=True):
    """The setting, whether the mode is `act`, and the responder's rights if it is visible."""

    setting: LastResort = LastResort.NONE
    acts: bool = False
    responder: ResponderRights | None = None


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
    setting: LastResort, responder: ResponderRights
) -> Iterator[tuple[str, str, str]]:
    """Yield what is missing, its consequence and the remedy."""
    if not responder.sees_host_processes:
        yield "the responder cannot see the host's processes", CANNOT_STEER, "set `pid: host`"
    if not responder.has(CAP_DAC_OVERRIDE):
        text = "the responder lacks CAP_DAC_OVERRIDE, so it reaches only its own user's processes"
        yield text, CANNOT_STEER, "run it as root with that capability"
    if setting is LastResort.EVICT and not responder.has(CAP_KILL):
        text = "the responder lacks CAP_KILL, so it can stop only its own user's processes"
        yield text, CANNOT_EVICT, "run it as root with that capability"
    if setting is LastResort.EVICT and responder.apparmor_profile:
        text = f"the AppArmor profile {responder.apparmor_profile} confines the responder's signals"
        yield text, CANNOT_EVICT, "add `apparmor=unconfined` to its `security_opt`"
