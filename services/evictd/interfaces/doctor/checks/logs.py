"""Check container log rotation, and the access that evictd needs against a filling disk."""

from collections.abc import Iterator, Sequence

from msgspec import Struct

from evictd.core.text.formatting import abbreviate
from evictd.core.text.log_advice import ROTATION_ADVICE, TRUNCATION_EFFECTS
from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem
from evictd.system.capabilities import CAP_SYS_PTRACE

TRUNCATION = "log truncation"
FLOOD_IMPACT = "a protected or unlisted container can fill the disk with its log"


class LogFacts(Struct, frozen=True, kw_only=True):
    """The engine's logs.

    - `unrotated`: the running workloads whose `json-file` log has no `max-size`.
    - `truncates`: `reclaim.truncateLogs` is enabled.
    - `obstacle`, `remedy`: why the responder cannot truncate; empty if it can.
    - `is_single_container`: evictd runs as deploy/compose.single.yml, which has the mount.
    """

    unrotated: tuple[str, ...] = ()
    truncates: bool = False
    obstacle: str = ""
    remedy: str = ""
    is_single_container: bool = False


def describe_unrotated(names: Sequence[str]) -> str:
    """Name the workloads whose logs grow without limit."""
    return f"no log rotation for {abbreviate(names)}"


def check_logs(facts: LogFacts) -> Iterator[Finding]:
    """Report logs that grow without limit, and whether evictd could truncate them."""
    if facts.unrotated:
        yield note(
            "log rotation",
            describe_unrotated(facts.unrotated),
            means="these logs grow until the disk is full",
            remedy=ROTATION_ADVICE,
        )
    else:
        yield ok("log rotation", "no running container has an unlimited json-file log")
    if facts.truncates and facts.obstacle:
        yield problem(TRUNCATION, facts.obstacle, means=FLOOD_IMPACT, remedy=facts.remedy)
    elif facts.truncates:
        yield ok(
            TRUNCATION, f"enabled, and the engine's logs are writable; it {TRUNCATION_EFFECTS}"
        )
    elif facts.obstacle and facts.is_single_container:
        means = "reclaim.truncateLogs would not work if you enabled it"
        yield note(TRUNCATION, facts.obstacle, means=means, remedy=facts.remedy)


def check_deleted_files(capabilities: int | None, *, is_container: bool) -> Iterator[Finding]:
    """Check the collector's effective capabilities, which are None if it is not running."""
    if capabilities is None:
        return
    if capabilities >> CAP_SYS_PTRACE & 1:
        yield ok("deleted files", "the collector can see which files workloads hold open")
        return
    yield note(
        "deleted files",
        "the collector lacks CAP_SYS_PTRACE",
        means="a workload that fills the disk through a deleted file may not be identified",
        remedy="add `SYS_PTRACE` to the `cap_add` line of evictd's service, which must run as root"
        if is_container
        else "run evictd as root; under systemd, add `CapabilityBoundingSet=CAP_SYS_PTRACE`",
    )
