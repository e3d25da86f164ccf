"""Describe the rights that a worker lacks to inspect or signal other processes.

There is one function for each need: to *see* the host's processes, to *steer* the kernel's OOM
killer by writing their `oom_score_adj`, to *signal* them, and to *inspect* them in `/proc`.
"""

from collections.abc import Iterator

from msgspec import Struct

from evictd.system.capabilities import (
    CAP_DAC_OVERRIDE,
    CAP_DAC_READ_SEARCH,
    CAP_KILL,
    CAP_SYS_PTRACE,
)

RUN_AS_ROOT = "run it as root with that capability"
PTRACE_DROP_IN = (
    "sudo mkdir -p /etc/systemd/system/evictd.service.d && "
    r"printf '[Service]\nCapabilityBoundingSet=CAP_SYS_PTRACE\n' | "
    "sudo tee /etc/systemd/system/evictd.service.d/ptrace.conf && "
    "sudo systemctl daemon-reload && sudo systemctl restart evictd"
)
"""Adds the capability to those of the shipped unit."""

type MissingRights = Iterator[tuple[str, str]]
"""What is missing, and the remedy."""


class WorkerRights(Struct, frozen=True, kw_only=True):
    """What the process that runs `worker` may do to others.

    `capabilities` is its effective set as a bit mask. `apparmor_profile` is None unless one is
    enforced. `is_in_unit` means that it runs as `evictd.service`.
    """

    worker: str
    capabilities: int
    sees_host_processes: bool = True
    apparmor_profile: str | None = None
    is_root: bool = True
    is_in_unit: bool = False

    def has(self, capability: int) -> bool:
        return bool(self.capabilities >> capability & 1)


def list_missing_to_see(rights: WorkerRights) -> MissingRights:
    if not rights.sees_host_processes:
        yield f"the {rights.worker} cannot see the host's processes", "set `pid: host`"


def list_missing_to_steer(rights: WorkerRights) -> MissingRights:
    if not rights.has(CAP_DAC_OVERRIDE):
        yield _describe_capability(rights, "CAP_DAC_OVERRIDE", "reaches"), RUN_AS_ROOT


def list_missing_to_signal(rights: WorkerRights) -> MissingRights:
    if not rights.has(CAP_KILL):
        yield _describe_capability(rights, "CAP_KILL", "can stop"), RUN_AS_ROOT
    yield from _list_confinement(rights, "signals")


def list_missing_to_inspect(rights: WorkerRights) -> MissingRights:
    """Check the access to `/proc/PID/exe` and `/proc/PID/fd`."""
    if not rights.has(CAP_SYS_PTRACE):
        remedy = f"{RUN_AS_ROOT} (`cap_add`, or `CapabilityBoundingSet=` under systemd)"
        if rights.is_in_unit and rights.is_root:
            remedy = f"run `{PTRACE_DROP_IN}`, which also weakens the unit's sandbox"
        yield f"the {rights.worker} lacks CAP_SYS_PTRACE to recognize a server's workers", remedy
    if not (rights.has(CAP_DAC_OVERRIDE) or rights.has(CAP_DAC_READ_SEARCH)):
        yield _describe_capability(rights, "CAP_DAC_READ_SEARCH", "can inspect"), RUN_AS_ROOT
    yield from _list_confinement(rights, "access to processes")


def _describe_capability(rights: WorkerRights, name: str, verb: str) -> str:
    return f"the {rights.worker} lacks {name}, so it {verb} only its own user's processes"


def _list_confinement(rights: WorkerRights, subject: str) -> MissingRights:
    if profile := rights.apparmor_profile:
        text = f"the AppArmor profile {profile} confines the {rights.worker}'s {subject}"
        yield text, "add `apparmor=unconfined` to its `security_opt`"
