"""Decide what a workload is, and what resource pressure may do to it.

Every rule, report and command reads `classify`, so that they cannot disagree. It uses only the
configuration and the workload itself. An operator's pause, a failed eviction or a dependent can
restrict an eviction further.

A *cause* is a workload or host process whose growth explains the pressure. Another workload
*yields* to it if it is stopped in the cause's place. To *steer* is to raise a cause's OOM score, so
that the kernel would kill it first. An *entry* is a key under `workloads`.
"""

from collections.abc import Collection
from enum import Enum, auto
from fnmatch import fnmatchcase

from msgspec import Struct

from evictd.core.compiled_config import LastResort, Rules
from evictd.core.protocol.constants import NODE_PRESSURE, RESTART_ABOVE
from evictd.core.workload_rules.restart_level import has_restart_setting
from evictd.core.workload_rules.roles import guess_role, is_data_store
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.identity import (
    is_compose_service,
    is_unnamed_job,
    list_names,
    matches_workload,
)
from evictd.core.workloads.kinds import is_build
from evictd.core.workloads.pods import has_built_in_protection, is_critical
from evictd.core.workloads.policy import is_restarted
from evictd_schemas import Pod, Reason
from evictd_schemas.values.decision import Candidates
from evictd_schemas.values.observation import (
    EvictionAction,
    ImplicitProtection,
    Kind,
    RestorePolicy,
)

CONTAINER_RUNTIMES = ("docker", "podman")
COVERED_AUTOMATICALLY = "covered automatically"
MEMO_ENTRIES_MAX = 256


class Lifetime(Enum):
    SERVICE = auto()
    """It is meant to keep running."""
    JOB = auto()
    """It may end by itself, but its next run has the same name."""
    ONE_OFF_JOB = auto()
    """Its next run has another name, so it needs no entry and is not expected to return."""


class Coverage(Enum):
    PROTECTED = auto()
    """Pressure never stops it."""
    ONLY_AS_CAUSE = auto()
    """It is stopped at a hard threshold of memory or PIDs if it is the cause, or if it shares a
    namespace of the cause. It never yields, and is left alone on a full host, for a disk and in a
    drain.
    """
    CANDIDATE = auto()
    """Every rule may stop it."""
    NOT_COVERED = auto()
    """No setting applies to it, so it keeps running."""


class Basis(Enum):
    """What has decided a workload's coverage."""

    SETTINGS = auto()
    """An entry, a label, `candidates: all`, or the runtime's built-in protection."""
    AUTOMATIC = auto()
    """`candidates: auto`, which guesses as `evictd init` does."""
    LAST_RESORT = auto()
    """`lastResort`, which applies to whatever is left."""


class Classification(Struct, frozen=True):
    """`carries_traffic` marks a proxy, DNS server or VPN to which nothing yields.

    It is False if the operator has chosen to treat the workload in another way.
    """

    lifetime: Lifetime
    coverage: Coverage
    basis: Basis
    carries_traffic: bool = False

    @property
    def is_candidate(self) -> bool:
        return self.coverage is Coverage.CANDIDATE

    @property
    def is_only_cause(self) -> bool:
        return self.coverage is Coverage.ONLY_AS_CAUSE

    @property
    def is_stoppable(self) -> bool:
        """Whether evictd stops it if it causes hard pressure."""
        return self.is_candidate or self.is_only_cause

    @property
    def is_protected(self) -> bool:
        return self.coverage is Coverage.PROTECTED

    @property
    def is_automatic(self) -> bool:
        return self.basis is Basis.AUTOMATIC

    @property
    def is_covered(self) -> bool:
        """Whether it is listed, protected or covered automatically, and so needs no entry."""
        return self.basis is not Basis.LAST_RESORT


_memo: dict[str, tuple[Rules, Pod, Classification]] = {}
"""By UID, the latest arguments and result. It affects only the cost, since both are immutable."""


def classify(rules: Rules, pod: Pod) -> Classification:
    """Apply the workload's own settings, then `candidates: auto`, and then `lastResort`."""
    known = _memo.get(pod.uid)
    if known is None or known[0] is not rules or known[1] is not pod:
        if len(_memo) >= MEMO_ENTRIES_MAX:
            _memo.clear()
        known = _memo[pod.uid] = (rules, pod, _classify(rules, pod))
    return known[2]


def _classify(rules: Rules, pod: Pod) -> Classification:
    lifetime = find_lifetime(pod)

    # The operator or the runtime has decided.
    if pod.protected or is_critical(pod):
        may_restart = rules.profile.attributes_growth and is_restarted_as_cause(pod)
        coverage = Coverage.ONLY_AS_CAUSE if may_restart else Coverage.PROTECTED
        return Classification(lifetime, coverage, Basis.SETTINGS, pod.restarts_as_cause)
    is_listed = pod.labelled or rules.candidates is Candidates.ALL
    if is_listed and not is_host_process(pod):
        return Classification(lifetime, Coverage.CANDIDATE, Basis.SETTINGS)

    # No operator has reviewed it, so it never becomes a full candidate.
    guess = guess_role(pod) if pod.runtime in CONTAINER_RUNTIMES else None
    carries_traffic = guess is not None and guess.carries_traffic
    is_included = not is_excluded(rules, pod)
    if _is_subject_to_auto(rules, pod):
        if guess is not None and guess.needs_protection:
            return Classification(lifetime, Coverage.PROTECTED, Basis.AUTOMATIC, carries_traffic)
        # An invalid label may have been meant to protect it.
        if lifetime is Lifetime.SERVICE and is_included and not pod.label_problems:
            return Classification(lifetime, Coverage.ONLY_AS_CAUSE, Basis.AUTOMATIC)
        # What is left of the plain containers is mostly CI jobs, each with a name of its own.
        if lifetime is Lifetime.JOB and not is_compose_service(pod):
            lifetime = Lifetime.ONE_OFF_JOB

    if rules.last_resort is LastResort.EVICT and is_included:
        return Classification(lifetime, Coverage.ONLY_AS_CAUSE, Basis.LAST_RESORT)
    return Classification(lifetime, Coverage.NOT_COVERED, Basis.LAST_RESORT, carries_traffic)


def find_lifetime(pod: Pod) -> Lifetime:
    """Tell a service from a job. This part of `classify` does not depend on the node's settings."""
    if is_build(pod) or is_host_process(pod):
        return Lifetime.ONE_OFF_JOB
    if not pod.lacks_restart_policy or pod.kind == Kind.SWARM_TASK:
        return Lifetime.SERVICE

    is_restarted_by_setting = pod.action == EvictionAction.RESTART or bool(pod.restart_above)
    is_server = pod.publishes_port and is_compose_service(pod)
    if is_restarted_by_setting or is_server:
        return Lifetime.SERVICE
    return Lifetime.ONE_OFF_JOB if is_unnamed_job(pod) else Lifetime.JOB


def is_restarted_as_cause(pod: Pod) -> bool:
    """Whether it has `protect: unless-cause`, and evictd is able to start it again."""
    is_exempt = is_critical(pod) or has_built_in_protection(pod)
    return pod.restarts_as_cause and pod.restore == RestorePolicy.AUTO and not is_exempt


def describe_protection(pod: Pod) -> str:
    """Say why a protected workload is protected."""
    if pod.implicit_protection == ImplicitProtection.IMAGE:
        return "protected by a label of its image (opt in with `protect: false`)"
    return pod.protected_reason or "protected by a label or setting"


def is_protected_from(pod: Pod, requesters: Collection[str], reason: Reason | None) -> bool:
    """Whether the workload's protection refuses an eviction by these requesters."""
    if not pod.protected or has_built_in_protection(pod):
        return pod.protected
    if RESTART_ABOVE in requesters and has_restart_setting(pod):
        return False
    is_restart = NODE_PRESSURE in requesters and is_restarted(pod, reason)
    return not (is_restart and is_restarted_as_cause(pod))


def find_last_resort(rules: Rules, pod: Pod) -> LastResort:
    """Return what `lastResort` does if this pod causes pressure and is not held."""
    if rules.last_resort is LastResort.NONE or forbids_steering(pod) or is_excluded(rules, pod):
        return LastResort.NONE
    classification = classify(rules, pod)
    if is_data_store(pod) and not classification.is_stoppable:
        return LastResort.NONE
    return LastResort.STEER if classification.is_protected else rules.last_resort


def forbids_steering(pod: Pod) -> bool:
    """Whether protection forbids raising the OOM score. A `--rm` job's only prevents a stop."""
    is_disposable = pod.implicit_protection == ImplicitProtection.AUTO_REMOVE
    return is_critical(pod) or (pod.protected and not is_disposable)


def is_excluded(rules: Rules, pod: Pod) -> bool:
    """Return whether a pattern in `lastResortExclude` matches the workload."""
    return any(
        # Unlike in `workloads`, a wildcard here also spans the slash: `shop*` covers `shop/web`.
        matches_workload(pattern, pod) or any(fnmatchcase(n, pattern) for n in list_names(pod))
        for pattern in rules.last_resort_exclude
    )


def describe_auto_coverage(rules: Rules, pod: Pod) -> str:
    """Say what `candidates: auto` means for a workload; empty if it does not apply."""
    classification = classify(rules, pod)
    if not classification.is_automatic:
        return ""
    if classification.is_protected and (guess := guess_role(pod)):
        return f"{COVERED_AUTOMATICALLY}, and never stopped: {guess.reason}"
    return f"{COVERED_AUTOMATICALLY}, so it is stopped only if it exhausts memory or PIDs"


def _is_subject_to_auto(rules: Rules, pod: Pod) -> bool:
    # The kubelet's rules look for no cause.
    is_enabled = rules.candidates is Candidates.AUTO and rules.profile.attributes_growth
    return is_enabled and pod.runtime in CONTAINER_RUNTIMES and not is_build(pod)
