"""Check the host's clock, cgroups, sysctls, PSI support and container environment."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from msgspec import Struct

from evictd.core.text.host_features import MEMORY_CGROUP_PARAMETERS, suggest_psi_remedy
from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem

EARLIEST_PLAUSIBLE_YEAR = 2024
"""An earlier date predates evictd and suggests a host without a battery-backed clock."""
FUTURE_FILE_TOLERANCE = timedelta(minutes=5)
"""A file dated further in the future indicates that the clock was set back."""

BOOT_FILES = ("/boot/firmware/cmdline.txt", "/boot/cmdline.txt")
"""Raspberry Pi kernel command line files, with the current location first."""
RECOMMENDED_PID_MAX = 32_768
"""The default `pid_max` on small hosts. One heavily threaded container can exhaust it."""
NO_PSI_IMPACT = (
    "PSI thresholds never trigger, so thrashing is detected late while memory is available"
)
SYSTEM_CONTAINERS = ("lxc", "lxc-libvirt", "systemd-nspawn")


class ClockFacts(Struct, frozen=True, kw_only=True):
    """The wall clock's state.

    `synchronised` is None if unknown. `newest_file` is the time of evictd's last state write.
    """

    now: datetime
    synchronised: bool | None = None
    newest_file: datetime | None = None


def check_clock(facts: ClockFacts) -> Iterator[Finding]:
    """Check the wall clock, which supplies timestamps. Durations use the boot clock instead."""
    remedy = "start systemd-timesyncd or chrony (`timedatectl set-ntp true`)"
    if facts.now.year < EARLIEST_PLAUSIBLE_YEAR:
        yield problem(
            "clock",
            f"the system date {facts.now:%Y-%m-%d} is implausible",
            means="TLS fails and timestamps are wrong; grace periods and deadlines are unaffected",
            remedy=remedy,
        )
        return
    if facts.newest_file is not None and facts.newest_file > facts.now + FUTURE_FILE_TOLERANCE:
        yield problem(
            "clock",
            (
                f"the system time {facts.now:%Y-%m-%d %H:%M} is before evictd's last state "
                f"write at {facts.newest_file:%Y-%m-%d %H:%M}"
            ),
            means=(
                "the clock was set back: history is out of order, and scheduled retries are delayed"
            ),
            remedy=remedy,
        )
        return
    if facts.synchronised is False:
        yield note(
            "clock",
            "the clock is not synchronized",
            means=(
                "timestamps may differ between hosts; grace periods and deadlines are unaffected"
            ),
            remedy=remedy,
        )
        return
    yield ok(
        "clock",
        "the clock is synchronized" if facts.synchronised else "the system time is plausible",
    )


class CgroupPidLimit(Struct, frozen=True, kw_only=True):
    """A cgroup's `pids.max` that is below the host's limit. `watched`: evictd monitors it."""

    group: str
    threads: int
    watched: bool = False


class CgroupFacts(Struct, frozen=True, kw_only=True):
    """The host's cgroup support.

    - `version`: `v1`, `hybrid` or `v2`; None if nothing is mounted at `root`.
    - `machine_root`: `root` is the host's hierarchy rather than a container's.
    - `memory`, `pids`, `swap`: whether accounting is enabled; None if unknown.
    - `boot_words`: the kernel parameters; `boot_file`: the file that sets them, if found.
    - `watches`: the worker being diagnosed samples the host.
    - `thread_budgets`: the PID limits of top-level cgroups.
    """

    version: str | None = None
    root: str = "/sys/fs/cgroup"
    machine_root: bool = True
    memory: bool = False
    pids: bool = False
    swap: bool | None = None
    swap_total: int = 0
    boot_words: tuple[str, ...] = ()
    boot_file: str | None = None
    model: str = ""
    watches: bool = True
    thread_budgets: tuple[CgroupPidLimit, ...] = ()


class Sysctls(Struct, frozen=True, kw_only=True):
    """Kernel settings that affect resource exhaustion. A value is None if it is unreadable."""

    panic_on_oom: int | None = None
    overcommit_memory: int | None = None
    oom_kill_allocating_task: int | None = None
    pid_max: int | None = None


def check_cgroups(facts: CgroupFacts) -> Iterator[Finding]:
    """Check the cgroup mount, controllers, swap accounting and PID limits."""
    if facts.version is None:
        yield problem(
            "cgroups",
            f"no cgroup file system is mounted at {facts.root}",
            means="workload resource usage cannot be measured",
            remedy=(
                "mount cgroups or set sources.cgroupPath; in a container, mount the host's "
                "/sys/fs/cgroup"
            ),
        )
        return
    yield ok("cgroups", f"{facts.version} at {facts.root}")
    if not facts.machine_root and not facts.watches:
        yield note(
            "cgroup scope",
            "this container does not monitor the host",
            remedy=(
                "check from the collector's container: "
                "`docker compose exec collector evictd doctor`"
            ),
        )
    elif not facts.machine_root:
        yield problem(
            "cgroup scope",
            f"{facts.root} contains only this container's cgroups",
            means="no other workload can be measured",
            remedy=(
                "mount the host's cgroups with `-v /sys/fs/cgroup:/host/cgroup:ro` and set "
                "sources.cgroupPath: /host/cgroup; do the same for /proc"
            ),
        )
    yield _check_memory_controller(facts)
    if not facts.pids:
        yield problem(
            "pids cgroup",
            "disabled",
            means="evictd cannot identify the workload that exhausts PIDs",
            remedy=_boot_remedy(facts, "cgroup_enable=pids"),
        )
    yield from _check_swap_accounting(facts)
    yield from map(_check_pid_limit, facts.thread_budgets)


def _check_pid_limit(limit: CgroupPidLimit) -> Finding:
    """Check that a cgroup's PID limit is monitored, since it is reached before the host's."""
    check, text = "pids budget", f"{limit.group} is limited to {limit.threads} threads"
    if limit.watched:
        return ok(check, f"{text} and is monitored")
    return note(
        check,
        text,
        means=(
            "workloads in this cgroup can run out of PIDs unnoticed while the host still has plenty"
        ),
        remedy=f"sources: {{pids: {{cgroup: {limit.group}}}}}",
    )


def _check_memory_controller(facts: CgroupFacts) -> Finding:
    if facts.memory:
        return ok("memory cgroup", "enabled")
    off = next((word for word in facts.boot_words if word == "cgroup_disable=memory"), None)
    cause = f" by {off} on the kernel command line" if off else ""
    return problem(
        "memory cgroup",
        f"disabled{cause}",
        means=(
            "workload memory usage is estimated from processes, and memory limits have no effect"
        ),
        remedy=_boot_remedy(facts, MEMORY_CGROUP_PARAMETERS),
    )


def _boot_remedy(facts: CgroupFacts, parameters: str) -> str:
    if facts.boot_file is not None or "raspberry" in facts.model.lower():
        file = facts.boot_file or BOOT_FILES[0]
        return f"append `{parameters}` to the single line in {file}, then reboot"
    return f"add `{parameters}` to the kernel command line (GRUB_CMDLINE_LINUX), then reboot"


def _check_swap_accounting(facts: CgroupFacts) -> Iterator[Finding]:
    if facts.swap is False and facts.swap_total:
        yield note(
            "swap accounting",
            "disabled",
            means="swapped-out memory is ignored when ranking workloads",
            remedy=_boot_remedy(facts, "swapaccount=1"),
        )


def check_sysctls(facts: Sysctls) -> Iterator[Finding]:
    """Report sysctls that cause failures before evictd can relieve resource pressure."""
    findings = [*_find_harmful_sysctls(facts)]
    known = [value for value in (facts.panic_on_oom, facts.pid_max) if value is not None]
    if not findings and known:
        findings = [ok("sysctls", "no harmful kernel settings found")]
    elif not known:
        findings.append(note("sysctls", "kernel settings cannot be read"))
    yield from findings


def _find_harmful_sysctls(facts: Sysctls) -> Iterator[Finding]:
    if facts.panic_on_oom:
        yield problem(
            "vm.panic_on_oom",
            f"set to {facts.panic_on_oom}",
            means="the kernel panics if memory runs out before evictd reacts"
            + (", even when a container reaches its own limit" if facts.panic_on_oom == 2 else ""),
            remedy="run `sysctl vm.panic_on_oom=0` and persist it in /etc/sysctl.d",
        )
    if facts.overcommit_memory == 2:
        yield note(
            "vm.overcommit_memory",
            "set to 2",
            means=(
                "allocations can fail while memory is still free, before any eviction "
                "threshold is met"
            ),
            remedy="run `sysctl vm.overcommit_memory=0`, unless strict overcommit is intended",
        )
    if facts.oom_kill_allocating_task:
        yield note(
            "vm.oom_kill_allocating_task",
            "set to 1",
            means="the OOM killer kills the allocating process, regardless of its oom_score_adj",
            remedy="sysctl vm.oom_kill_allocating_task=0",
        )
    if facts.pid_max is not None and facts.pid_max < RECOMMENDED_PID_MAX:
        yield note(
            "kernel.pid_max",
            f"set to {facts.pid_max}",
            means="one container with many threads can exhaust the host's PIDs",
            remedy=f"sysctl kernel.pid_max={4 * RECOMMENDED_PID_MAX}",
        )


class PsiFacts(Struct, frozen=True, kw_only=True):
    """The results of probing the memory pressure stall information (PSI) file at `path`.

    - `error`: why the file cannot be read.
    - `boot_word`: the `psi=` kernel parameter, if any.
    - `private_memory`: meminfo is virtualized (lxcfs), whereas PSI covers the whole host.
    - `group`: the cgroup monitored instead of the host, if configured.
    - `group_lacks_psi`: `group` is not in the cgroup v2 hierarchy, so `path` is the host's file.
    - `trigger_seconds`: the shortest trigger window accepted; None if triggers are unavailable.
    - `apparmor_profile`: the AppArmor profile that confines this process, if any.
    - `has_cgroup_psi`, `has_refaults`: whether cgroups have these counters; None if not probed.
    """

    path: str
    exists: bool = False
    error: str | None = None
    boot_word: str | None = None
    private_memory: bool = False
    group: str | None = None
    group_lacks_psi: bool = False
    trigger_seconds: float | None = None
    apparmor_profile: str | None = None
    has_cgroup_psi: bool | None = None
    has_refaults: bool | None = None


def check_psi(facts: PsiFacts) -> Iterator[Finding]:
    """Check that memory PSI is readable, matches the monitored scope and supports triggers."""
    if not facts.exists or facts.error is not None:
        yield _diagnose_missing_psi(facts)
        return
    if facts.group_lacks_psi:
        yield note(
            "stalls",
            f"cgroup {facts.group} has no PSI, because it is not in the cgroup v2 hierarchy",
            means=NO_PSI_IMPACT,
            remedy=_suggest_psi_remedy(facts),
        )
        return
    if facts.private_memory and facts.group is None:
        yield note(
            "stalls",
            (
                f"{facts.path} covers the whole host, but memory statistics cover only this "
                "container"
            ),
            means=f"PSI is ignored because the scopes differ: {NO_PSI_IMPACT}",
            remedy=_suggest_psi_remedy(facts),
        )
        return
    scope = "the whole host" if facts.group is None else f"cgroup {facts.group}"
    yield ok("stalls", f"PSI for {scope} is available at {facts.path}")
    yield _check_psi_trigger(facts)


def check_starvation(facts: PsiFacts) -> Iterator[Finding]:
    """Check that the kernel has the counters for each workload that show it to be starved."""
    means = "a workload whose files are pushed out of memory is not noticed"
    if facts.has_cgroup_psi is False:
        remedy = "mount cgroup v2, alone or beside v1"
        if not facts.exists or facts.error is not None:
            remedy += f", and enable PSI: {_suggest_psi_remedy(facts)}"
        yield note("starvation", "cgroups have no PSI", means=means, remedy=remedy)
    elif facts.has_refaults is False:
        remedy = "enable the memory controller, and use cgroup v2 or Linux 6.1 or later"
        yield note("starvation", "cgroups do not count refaults", means=means, remedy=remedy)
    elif facts.has_cgroup_psi:
        yield ok("starvation", "each workload's stalls and refaults can be measured")


def _diagnose_missing_psi(facts: PsiFacts) -> Finding:
    detail = f" ({facts.boot_word} is on the kernel command line)" if facts.boot_word else ""
    reason = "does not exist" if not facts.exists else f"cannot be read: {facts.error}"
    text = f"{facts.path} {reason}{detail}"
    return problem("stalls", text, means=NO_PSI_IMPACT, remedy=_suggest_psi_remedy(facts))


def _suggest_psi_remedy(facts: PsiFacts) -> str:
    return suggest_psi_remedy(
        has_file=facts.exists and facts.error is None,
        is_system_container=facts.private_memory,
        has_cgroup=facts.group is not None,
        boot_parameter=facts.boot_word,
    )


def _check_psi_trigger(facts: PsiFacts) -> Finding:
    seconds = facts.trigger_seconds
    if seconds is None and facts.apparmor_profile is not None:
        return note(
            "stall trigger",
            f"cannot register a PSI trigger under the AppArmor profile {facts.apparmor_profile}",
            means="memory stalls are detected only at the next sample",
            remedy='give the collector\'s container `security_opt: ["apparmor=unconfined"]`, or '
            "allow `/proc/pressure/memory rw,` in the profile",
        )
    if seconds is None:
        return note(
            "stall trigger",
            "this user cannot register a PSI trigger",
            means="memory stalls are detected only at the next sample",
            remedy="make the pressure file writable (a read-only mount or a container's security "
            "profile can prevent that); before Linux 6.5, also grant CAP_SYS_RESOURCE",
        )
    if seconds >= 2:
        return note(
            "stall trigger",
            f"the shortest PSI trigger window allowed is {seconds:g} s",
            means="memory stalls are detected up to two seconds late",
            remedy="give evictd CAP_SYS_RESOURCE (deploy/evictd.service does)",
        )
    return ok("stall trigger", f"the kernel reports memory stalls within {seconds:g} s")


class EnvironmentFacts(Struct, frozen=True, kw_only=True):
    """The environment in which doctor runs.

    - `container`: its type, such as `docker`, `podman` or `lxc`; empty on the host.
    - `private_memory`: another file is mounted over /proc/meminfo.
    - `group`: the cgroup monitored instead of the host, if configured.
    - `root`: doctor runs as root.
    """

    container: str = ""
    kernel_release: str = ""
    private_memory: bool = False
    group: str | None = None
    root: bool = True


def check_environment(facts: EnvironmentFacts) -> Iterator[Finding]:
    """Report the scope of the memory statistics, and whether doctor lacks root privileges."""
    yield _check_memory_scope(facts)
    if not facts.root:
        yield note(
            "user",
            "not running as root",
            means="values that only root can read are reported as unknown",
            remedy="" if facts.container else "run `sudo evictd doctor` for complete results",
        )


def _check_memory_scope(facts: EnvironmentFacts) -> Finding:
    if "microsoft" in facts.kernel_release.lower():
        return note(
            "surroundings",
            "running in WSL; memory statistics cover only its virtual machine",
            means=(
                "Windows can reclaim memory without warning, and its memory stalls are not visible"
            ),
            remedy="set memory= and swap= in .wslconfig, so that the VM's total memory is fixed",
        )
    if facts.private_memory and facts.group is None:
        return note(
            "surroundings",
            ("running in a system container (LXC); memory statistics cover only this container"),
            means="memory pressure on the host is not detected, and PSI is ignored",
            remedy="also run evictd on the host",
        )
    if facts.container in SYSTEM_CONTAINERS:
        return problem(
            "surroundings",
            (
                f"running in a system container ({facts.container}) that reports the whole "
                "host's memory"
            ),
            means=(
                "evictd would evict workloads for pressure caused outside this container, and "
                "ignore the container's own memory limit"
            ),
            remedy="set sources.memory.cgroup to this container's cgroup, or enable lxcfs",
        )
    if facts.container:
        return ok(
            "surroundings",
            f"running in a container ({facts.container}); memory statistics cover the host",
        )
    return ok("surroundings", "running directly on the host")
