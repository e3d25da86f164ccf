"""Check how evictd interacts with the kernel's OOM killer and with userspace OOM killers.

evictd, its broker and the container engine must survive memory pressure. Other OOM killers ignore
evictd's workload priorities, so they should trigger after evictd, as a last resort.
"""

import re
from collections.abc import Callable, Iterator, Mapping

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.quantities import MIB
from evictd.core.signals.threshold_settings import parse_threshold_value
from evictd.core.signals.thresholds import Amount, Share
from evictd.core.text.formatting import abbreviate
from evictd.interfaces.doctor.checks.findings import Finding, Severity, note, ok, problem
from evictd.messages.validation.decoding import is_json_object

EARLYOOM_PERCENT = 10.0
NOHANG_PERCENT = 5.0
"""nohang's default soft threshold, which is reached before its hard threshold."""
OOMD_PRESSURE_PERCENT = 60.0
OOMD_PRESSURE_SECONDS = "30s"
OOMD_USED_PERCENT = 90.0
KUBELET_VALUE = "100Mi"
PSI_MONITOR_PERCENT = 40.0
"""The share of stalled time at which psi-monitor triggers by default."""
KIB_PER_MIB = 1024
KUBELET_THRESHOLD = re.compile(r"""memory\.available["']?\s*[:<]\s*["']?([^\s"',;}]+)""")
"""Matches a kubelet memory threshold in a flag or file. The first match is usually the hard one."""

SAFE_SCORE = -500
"""Docker's `oom_score_adj`. Processes at or below it are killed after unprotected ones."""
CONTAINER_REMEDY = (
    "in a container, the engine must have CAP_SYS_RESOURCE and allow a privileged exec "
    "(`docker logs evictd` or `docker compose logs oom-guard` shows its answer)"
)
REMEDIES = {
    "evictd": f"{CONTAINER_REMEDY}; under systemd, set OOMScoreAdjust=-900 in evictd.service",
    "broker": f"{CONTAINER_REMEDY}; under systemd, set OOMScoreAdjust=-900 in mosquitto.service",
    "engine": "set OOMScoreAdjust=-500 in docker.service, as Docker's package does",
}


class OomKiller(Struct, frozen=True, kw_only=True):
    """A running userspace OOM killer, identified by process name.

    `configuration` is the text of its configuration files, or empty if none is readable.
    """

    name: str
    arguments: tuple[str, ...] = ()
    configuration: str = ""


class HardThresholds(Struct, frozen=True, kw_only=True):
    """evictd's hard thresholds on this host, as percentages of available memory and stall time.

    A value is None if the threshold or its signal is missing. `swap`: the host has swap.
    """

    memory_percent: float | None = None
    memory_total_mib: float | None = None
    stall_percent: float | None = None
    swap: bool = False


def check_oom_killers(
    killers: tuple[OomKiller, ...], thresholds: HardThresholds
) -> Iterator[Finding]:
    """Compare each OOM killer's thresholds with evictd's."""
    if not killers:
        yield ok("other killers", "no userspace OOM killer is running")
    for killer in killers:
        for check in KILLER_CHECKS[killer.name]:
            if (finding := check(killer, thresholds)) is not None:
                yield finding


def _compare_memory_threshold(
    name: str, percent: float, thresholds: HardThresholds, remedy: str, *, when: str = ""
) -> Finding:
    """Check that evictd acts before a killer that triggers at `percent` available memory.

    `when` describes any further condition that the killer requires.
    """
    check = f"killer {name}"
    if thresholds.memory_percent is None:
        return note(
            check,
            (
                f"triggers at {percent:g}% available memory{when}; evictd has no hard memory "
                "threshold"
            ),
            means=f"only {name} decides which process is killed",
        )
    text = (
        f"triggers at {percent:g}% available memory{when}, evictd at {thresholds.memory_percent:g}%"
    )
    if percent < thresholds.memory_percent:
        return _report_evictd_first(check, text)
    means = f"{name} acts first and kills a process regardless of its evictd priority"
    return problem(check, text, means=means, remedy=remedy)


def _report_evictd_first(check: str, text: str) -> Finding:
    return ok(check, f"{text}: evictd acts first")


def _check_earlyoom(killer: OomKiller, thresholds: HardThresholds) -> Finding:
    """Check earlyoom's `-m PERCENT` and `-M KIB` thresholds; if both are set, the lower applies."""
    percent = _parse_option(killer.arguments, "-m")
    kibibytes = _parse_option(killer.arguments, "-M")
    effective = EARLYOOM_PERCENT if percent is None else percent
    if kibibytes is not None and thresholds.memory_total_mib:
        share = 100 * kibibytes / KIB_PER_MIB / thresholds.memory_total_mib
        effective = share if percent is None else min(percent, share)
    remedy = 'set EARLYOOM_ARGS="-m 3,1 -s 5,2" in /etc/default/earlyoom, then restart earlyoom'
    return _compare_memory_threshold("earlyoom", round(effective, 1), thresholds, remedy)


def _parse_option(arguments: tuple[str, ...], flag: str) -> float | None:
    """Return the first number after a flag, written as either `-m5` or `-m 5`."""
    for index, word in enumerate(arguments):
        if word.startswith(flag):
            rest = word.removeprefix(flag) or "".join(arguments[index + 1 : index + 2])
            return _parse_number(rest.partition(",")[0])
    return None


def _parse_number(text: str) -> float | None:
    match = re.match(r"\s*(\d+(\.\d+)?)", text)
    return None if match is None else float(match[1])


def _check_nohang(killer: OomKiller, thresholds: HardThresholds) -> Finding:
    """Check nohang's soft threshold, else its hard one. Values look like `5 %` or `300 M`."""
    values = parse_settings(killer.configuration)
    text = values.get("soft_threshold_min_mem") or values.get("hard_threshold_min_mem") or ""
    amount = _parse_number(text)
    if amount is not None and text.rstrip().endswith("M"):
        total = thresholds.memory_total_mib
        amount = None if not total else 100 * amount / total
    remedy = "lower soft_threshold_min_mem and hard_threshold_min_mem in nohang's configuration"
    percent = NOHANG_PERCENT if amount is None else round(amount, 1)
    return _compare_memory_threshold("nohang", percent, thresholds, remedy)


def _check_systemd_oomd_psi(killer: OomKiller, thresholds: HardThresholds) -> Finding:
    """Check systemd-oomd's PSI limit, which applies separately to each unit that it manages."""
    values = parse_settings(killer.configuration)
    limit = _parse_number(values.get("DefaultMemoryPressureLimit", ""))
    limit = OOMD_PRESSURE_PERCENT if limit is None else limit
    duration = values.get("DefaultMemoryPressureDurationSec") or OOMD_PRESSURE_SECONDS
    text = f"triggers at {limit:g}% stall time for {duration} in a managed unit"
    return _compare_psi_threshold(
        killer.name,
        text,
        limit,
        thresholds,
        (
            "set DefaultMemoryPressureLimit=60% in /etc/systemd/oomd.conf, or "
            "ManagedOOMMemoryPressure=auto on the containers' slice; see `oomctl`"
        ),
    )


def _check_systemd_oomd_swap(killer: OomKiller, thresholds: HardThresholds) -> Finding | None:
    """Check systemd-oomd's `SwapUsedLimit`, which both memory and swap usage must exceed."""
    if not thresholds.swap:
        return None
    limit = _parse_number(parse_settings(killer.configuration).get("SwapUsedLimit", ""))
    limit = OOMD_USED_PERCENT if limit is None else limit
    remedy = (
        "set SwapUsedLimit=97% in /etc/systemd/oomd.conf, or ManagedOOMSwap=auto on the "
        "containers' slice; see `oomctl`"
    )
    when = " and swap for managed units"
    return _compare_memory_threshold(
        killer.name, round(100 - limit, 1), thresholds, remedy, when=when
    )


def _check_kubelet(killer: OomKiller, thresholds: HardThresholds) -> Finding | None:
    """Check the memory threshold of a standalone or embedded kubelet, preferring its flags.

    A kubelet that acts first is only a note, because evictd should only observe on such a node.
    """
    text = f"{' '.join(killer.arguments)}\n{killer.configuration}"
    match = KUBELET_THRESHOLD.search(text)
    percent = _kubelet_threshold_percent(KUBELET_VALUE if match is None else match[1], thresholds)
    if percent is None:
        return _report_unknown_thresholds(killer, thresholds)
    remedy = (
        "use `profile: kubelet` with `mode: observe`, or set the kubelet's evictionHard below "
        "evictd's"
    )
    finding = _compare_memory_threshold(killer.name, round(percent, 1), thresholds, remedy)
    return (
        structs.replace(finding, state=Severity.NOTE)
        if finding.state is Severity.PROBLEM
        else finding
    )


def _kubelet_threshold_percent(text: str, thresholds: HardThresholds) -> float | None:
    """Convert a kubelet threshold to a percentage of total memory; None if that is impossible."""
    match parse_threshold_value(text):
        case None:
            return 0.0
        case Share(fraction=fraction):
            return 100 * fraction
        case Amount(quantity=quantity) if thresholds.memory_total_mib:
            return float(100 * quantity) / MIB / thresholds.memory_total_mib
    return None


def _check_psi_monitor(killer: OomKiller, thresholds: HardThresholds) -> Finding:
    text = f"invokes the kernel OOM killer at {PSI_MONITOR_PERCENT:g}% stall time"
    return _compare_psi_threshold(
        killer.name, text, PSI_MONITOR_PERCENT, thresholds, "stop and disable psi-monitor.service"
    )


def _compare_psi_threshold(
    name: str, text: str, percent: float, thresholds: HardThresholds, remedy: str
) -> Finding:
    check = f"killer {name}"
    if thresholds.stall_percent is None:
        return note(
            check,
            f"{text}; evictd has no hard PSI threshold",
            means=f"only {name} decides what is killed when the host thrashes",
        )
    text = f"{text}, evictd at {thresholds.stall_percent:g}% host-wide"
    if percent >= thresholds.stall_percent:
        return _report_evictd_first(check, text)
    means = f"{name} acts first and kills an entire unit or container"
    return problem(check, text, means=means, remedy=remedy)


def _report_unknown_thresholds(killer: OomKiller, thresholds: HardThresholds) -> Finding:
    """Report a running OOM killer whose thresholds cannot be compared with evictd's."""
    del thresholds
    detail = ""
    if killer.configuration:
        detail = " with a custom configuration" if is_json_object(killer.configuration) else ""
    return note(
        f"killer {killer.name}",
        f"{killer.name} is running{detail}",
        means="this OOM killer's thresholds are unknown, so it may act before evictd",
        remedy="set its thresholds below those printed by `evictd config check`",
    )


def parse_settings(text: str) -> Mapping[str, str]:
    """Parse `key = value` lines, ignoring comments and section headers. The last value wins."""
    values = {}
    for line in text.splitlines():
        key, separator, value = line.partition("=")
        if separator and not key.lstrip().startswith(("#", ";", "$", "@")):
            values[key.strip()] = value.strip()
    return values


KILLER_CHECKS: Mapping[str, tuple[Callable[[OomKiller, HardThresholds], Finding | None], ...]] = {
    "earlyoom": (_check_earlyoom,),
    "nohang": (_check_nohang,),
    "systemd-oomd": (_check_systemd_oomd_psi, _check_systemd_oomd_swap),
    "psi-monitor": (_check_psi_monitor,),
    "kubelet": (_check_kubelet,),
    "kubelite": (_check_kubelet,),
    "k3s-server": (_check_kubelet,),
    "k3s-agent": (_check_kubelet,),
    "oomd": (_report_unknown_thresholds,),
    "low-memory-monitor": (_report_unknown_thresholds,),
    "lmkd": (_report_unknown_thresholds,),
}
"""The checks for each known OOM killer, by process name."""


class EssentialProcess(Struct, frozen=True, kw_only=True):
    """A process that must survive memory pressure. `part` is `evictd`, `broker` or `engine`.

    `reserved_bytes` is its cgroup's MemoryMin or MemoryLow. Unreadable values are None.
    """

    part: str
    pid: int
    oom_score_adj: int | None = None
    swapped_kib: int | None = None
    locked_kib: int | None = None
    reserved_bytes: int | None = None


class ProtectionFacts(Struct, frozen=True, kw_only=True):
    """The processes that need OOM protection, and the host's total swap in bytes.

    `acts`: the mode is `act`. `on_bus`: workers of this node are connected to the broker.
    `owns_broker`: evictd starts the broker, which inherits its score.
    """

    processes: tuple[EssentialProcess, ...] = ()
    swap_total: int = 0
    acts: bool = False
    on_bus: bool = False
    owns_broker: bool = False


def check_oom_protection(facts: ProtectionFacts) -> Iterator[Finding]:
    """Check OOM scores, grouping processes by component and score, and evictd's swap protection."""
    is_visible = any(process.part == "evictd" for process in facts.processes)
    if not is_visible and facts.on_bus:
        yield note("protection of evictd", "unknown: evictd's processes are not visible from here")
    elif not is_visible:
        yield note(
            "protection of evictd",
            "evictd does not appear to be running on this host",
            remedy="run `evictd up` or `docker compose up -d`",
        )
    groups: dict[tuple[str, int | None], list[EssentialProcess]] = {}
    for process in facts.processes:
        groups.setdefault((process.part, process.oom_score_adj), []).append(process)
    for (part, score), group in groups.items():
        yield _check_oom_score(part, score, _format_pids(group), facts)
    yield from _check_memory_lock(facts.processes)
    for process in facts.processes:
        yield from _check_swap_protection(process, facts.swap_total)


def _format_pids(group: list[EssentialProcess]) -> str:
    plural = "es" if len(group) > 1 else ""
    return f"process{plural} {abbreviate([str(process.pid) for process in group])}"


def _check_oom_score(part: str, score: int | None, names: str, facts: ProtectionFacts) -> Finding:
    check = f"protection of {part}"
    if score is None:
        return note(check, f"{names}: this user cannot read oom_score_adj")
    text = f"{names}: oom_score_adj is {score}"
    if score <= SAFE_SCORE:
        return ok(check, text)
    means = "the kernel may kill this process before the workload that is exhausting memory"
    remedy = REMEDIES["evictd" if part == "broker" and facts.owns_broker else part]
    if part == "evictd" and facts.acts:
        return problem(check, text, means=means, remedy=remedy)
    return note(check, text, means=means, remedy=remedy)


def _check_memory_lock(processes: tuple[EssentialProcess, ...]) -> Iterator[Finding]:
    """Report unlocked workers. Even without swap, the kernel drops their code under pressure."""
    if unlocked := [item for item in processes if item.part == "evictd" and item.locked_kib == 0]:
        yield note(
            "memory lock of evictd",
            f"{_format_pids(unlocked)}: memory is not locked",
            means="evictions are delayed when the host thrashes",
            remedy=(
                "grant CAP_IPC_LOCK, as deploy/evictd.service and deploy/compose.single.yml do; "
                "with separate containers, see `docker compose logs oom-guard`"
            ),
        )


def _check_swap_protection(process: EssentialProcess, swap_total: int) -> Iterator[Finding]:
    """Check that evictd's memory stays resident; swapping it in under pressure is too slow."""
    if process.part != "evictd" or not swap_total:
        return
    if process.reserved_bytes or process.locked_kib:
        yield ok("memory of evictd", f"process {process.pid} has memory reserved")
        return
    swapped = (
        f" ({process.swapped_kib // KIB_PER_MIB} MiB currently in swap)"
        if process.swapped_kib
        else ""
    )
    yield note(
        "memory of evictd",
        f"process {process.pid} may be swapped out{swapped}",
        means="evictions are delayed when the host thrashes",
        remedy=(
            "set MemoryLow=128M and MemorySwapMax=0 in the unit; under Compose, set "
            "memswap_limit equal to mem_limit"
        ),
    )
