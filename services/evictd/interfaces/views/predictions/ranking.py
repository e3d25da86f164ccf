"""Present the eviction order as a table, a JSON document or a configuration block.

This is the output of `evictd rank` and `evictd explain`. An `Explanation` ranks all workloads for
one signal. A *candidate* may be evicted, an *exempt* workload may not, and some are evicted *only
as the cause*, that is, if their own growth causes the pressure.

A row's `unhelpful` says why its candidate is skipped for now. `Explanation.spared` is true if a
stop frees no disk space, so that only a workload that is filling the disk can be evicted.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice, pairwise
from typing import Any

import msgspec

from evictd.core.compiled_config import LastResort, Rules
from evictd.core.signals.names import DISK_RESOURCES, MEMORY_AVAILABLE, resource_of
from evictd.core.signals.quantities import format_reading, format_rounded
from evictd.core.text.causes import describe_cause, format_amount
from evictd.core.text.formatting import abbreviate, sanitize_text
from evictd.core.workload_rules.classification import (
    COVERED_AUTOMATICALLY,
    classify,
    find_last_resort,
)
from evictd.core.workload_rules.processes import Scope, find_scope
from evictd.core.workload_rules.restart_level import describe_ignored_level
from evictd.core.workloads.identity import format_workload_key, name_entry
from evictd.core.workloads.kinds import BUILD_ENTRY, is_build
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import OWN_COMPONENTS
from evictd.core.workloads.policy import UNLESS_CAUSE
from evictd.interfaces.views.configuration.suggested_entries import SuggestedEntry, format_keys
from evictd.interfaces.views.disk import usage as disk_usage
from evictd.interfaces.views.predictions.freed_resources import format_relief
from evictd.interfaces.views.resources.workloads import format_verdict
from evictd.interfaces.views.text.formatting import EMPTY_CELL, format_table
from evictd.rules.eviction_manager.candidates import describe_rank
from evictd.rules.eviction_manager.eligibility import ELIGIBLE_VERDICTS
from evictd.rules.host.mode import format_mode
from evictd.rules.host.operator_commands import describe_accepted_hold
from evictd.rules.host.selection.explanation import Explanation, NodeSnapshot, suggest_changes
from evictd.rules.host.selection.groups import ONLY_AS_CAUSE, SMALL_UNIT_MAX
from evictd.rules.host.selection.ranking_reasons import explain_order as ranking_explain_order
from evictd_schemas import Pod, RankedPod
from evictd_schemas.values.decision import Verdict, VerdictCode
from evictd_schemas.values.pressure import Resource

CANDIDATE_COLUMNS = ("", "WORKLOAD", "STATUS", "PRIORITY", "USAGE", "REQUEST")
EXEMPT_COLUMNS = ("WORKLOAD", "STATUS", "USAGE", "REASON")
ONLY_AS_CAUSE_COLUMNS = ("WORKLOAD", "USAGE", "REASON")
UNKNOWN = "unknown"

EXEMPT_NAMES_MAX = 3

LAST_RESORTS = {
    LastResort.STEER: "the kernel is steered toward it",
    LastResort.EVICT: "it is still evicted at a hard threshold",
}


def list_candidates(explanation: Explanation) -> list[RankedPod]:
    """Return the workloads that can be evicted, in eviction order."""
    rows = (
        row for row in explanation.ranking if row.verdict in (Verdict.VICTIM, *ELIGIBLE_VERDICTS)
    )
    # The selected workload comes first and the skipped ones last. The rest keep their order.
    return sorted(
        rows, key=lambda row: (row.pod.uid != explanation.chosen_uid, bool(row.unhelpful))
    )


def number_candidates(explanation: Explanation) -> dict[str, int]:
    """Map each candidate's UID to its position in the eviction order, starting at 1."""
    return {row.pod.uid: number for number, row in enumerate(list_candidates(explanation), 1)}


def format_rank_status(explanation: Explanation, pod: Pod, row: RankedPod) -> str:
    """Return a workload's STATUS cell in `evictd rank`, such as `Next`, `Skipped` or `Protected`.

    The first workload to evict is shown as `Next`, not as a victim, since there may be no pressure.
    """
    if row.unhelpful:
        return "Skipped"
    if pod.uid == explanation.chosen_uid:
        return "Next"
    return Verdict.CANDIDATE.value if row.verdict == Verdict.VICTIM else format_verdict(pod, row)


def _describe_unit(explanation: Explanation, pod: Pod) -> str:
    """Name the other workloads that stop if this one is evicted; empty if there are none."""
    relations = explanation.relations
    members = relations.members.get(pod.uid, 0)  # a bit set, which includes `pod` itself
    others = (other for other in relations.select(members) if other.uid != pod.uid)
    names = [qualified_name(other) for other in islice(others, SMALL_UNIT_MAX)]
    return abbreviate(names, SMALL_UNIT_MAX, members.bit_count() - 1)


def _describe_soft_hold(snapshot: NodeSnapshot, pod: Pod) -> str:
    """Describe a hold that still allows hard evictions of this workload; empty if there is none."""
    hold = snapshot.state.hold(pod, hard=False, now=snapshot.now)
    if hold is None or hold.include_hard:
        return ""
    return sanitize_text(describe_accepted_hold(hold))


def explain_order(
    snapshot: NodeSnapshot, explanation: Explanation, first: RankedPod, second: RankedPod
) -> str:
    """Explain why `first` is evicted before `second`."""
    if second.unhelpful:
        return f"{qualified_name(second.pod)} is skipped: {second.unhelpful}"
    earlier, later = (explanation.index_of(row.pod.uid) for row in (first, second))
    if earlier > later:  # `first` ranks lower, so something other than its rank selected it.
        reason = (
            "its growth accounts for the drop in free space" if explanation.spared else first.why
        )
        cause = explanation.shortfall and explanation.shortfall.cause
        if cause and cause.pod == first.pod:
            reason = describe_cause(explanation.signal, cause)
        elif not explanation.spared and second.pod.uid in explanation.relations.members:
            reason = f"{qualified_name(second.pod)} would not stop alone"
        return f"{qualified_name(first.pod)} is selected regardless of rank: {reason}"
    signal = explanation.threshold.rank_by or explanation.signal
    return "".join(
        ranking_explain_order(
            snapshot.rules, signal, (explanation.entries[earlier], explanation.entries[later])
        )
    )


def filter_namespace(rows: Iterable[RankedPod], namespace: str | None) -> list[RankedPod]:
    return [row for row in rows if namespace in (None, row.pod.namespace)]


def format_node_summary(snapshot: NodeSnapshot, signal: str) -> Iterator[str]:
    """Yield the header of `evictd rank`: the free resource, the conditions and the mode."""
    observation = snapshot.update.observation
    reading = observation.signals.get(signal)
    amount = "is not observed"
    if reading is not None:
        view = snapshot.rules.profile.memory_view
        available = (
            reading.available if view is None else reading.views.get(view, reading.available)
        )
        amount = (
            f"is {format_reading(signal, available)} of {format_reading(signal, reading.capacity)}"
        )
    active = [item.type for item in snapshot.update.pressure.conditions if item.status == "True"]
    yield f"{snapshot.rules.node}: {signal} {amount}; {' and '.join(active) or 'no pressure'}"
    mode: str = snapshot.rules.mode
    if (decision := snapshot.state.decision) is not None:
        mode = format_mode(decision.mode, decision.mode_setting)
    yield f"mode is {mode}; candidates: {snapshot.rules.candidates}"


def format_ranking(
    snapshot: NodeSnapshot,
    explanation: Explanation,
    namespace: str | None = None,
    *,
    wide: bool = False,
    process_obstacle: str = "",
) -> Iterator[str]:
    """Yield the candidates in eviction order, then the workloads that cannot be evicted.

    `process_obstacle` says why `evictProcesses` has no effect, and is empty if it has one.
    """
    yield from format_node_summary(snapshot, explanation.signal)
    yield from disk_usage.describe_pressure(snapshot, explanation)
    yield from format_relief(
        explanation.signal, explanation.shortfall, explanation.reliefs, snapshot.now.utc
    )
    is_disk = resource_of(explanation.signal) in DISK_RESOURCES
    if snapshot.rules.profile.attributes_growth and explanation.shortfall is None and not is_disk:
        yield "this is the order on a full host; a workload whose growth causes pressure goes first"
    yield ""
    if not explanation.ranking:
        gap = "" if snapshot.update.observation.pods_complete else ", but the list is incomplete"
        yield f"no workloads found{gap}; run `evictd doctor` to check the container engine"
        return
    numbers, shown = (
        number_candidates(explanation),
        filter_namespace(explanation.ranking, namespace),
    )
    pods = _index_pods(explanation)
    as_cause = {
        row.pod.uid: reason
        for row in shown
        if (
            reason := explain_only_as_cause(
                snapshot.rules, pods.get(row.pod.uid), row, explanation.signal
            )
        )
    }
    if not shown:
        yield f"No workloads in namespace {namespace}."
    elif rows := filter_namespace(list_candidates(explanation), namespace):
        yield from format_candidates(snapshot, explanation, rows)
    elif as_cause:
        yield "Only a workload that causes the pressure can be evicted."
    else:
        yield ("No workload can be evicted. `evictd init --update` lists the running ones.")
    listed = numbers.keys() | as_cause.keys()
    yield from _format_only_as_cause(explanation, as_cause)
    yield from format_exempt(
        explanation, [row for row in shown if row.pod.uid not in listed], wide=wide
    )
    if resource_of(explanation.signal) is Resource.MEMORY:
        yield from _format_scopes(
            snapshot, [pods[row.pod.uid] for row in shown if row.pod.uid in pods], process_obstacle
        )


def _format_scopes(snapshot: NodeSnapshot, pods: Sequence[Pod], obstacle: str) -> Iterator[str]:
    """Yield the workloads that lose one process before any workload is stopped for them."""
    cells = [
        (qualified_name(pod), text) for pod in pods if (text := _describe_scope(snapshot, pod))
    ]
    if cells and obstacle:
        yield from ("", f"warning: {sanitize_text(obstacle)}")
    elif cells:
        yield from ("", "If they cause the pressure, evictProcesses tries to end just one process:")
        yield from format_table(("WORKLOAD", "PROCESS"), cells, indent=4)


def _describe_scope(snapshot: NodeSnapshot, pod: Pod) -> str:
    """Say which of a workload's processes can be ended; empty if none can."""
    scope = find_scope(snapshot.rules, pod)
    if scope is Scope.NONE or snapshot.state.hold(pod, hard=True, now=snapshot.now):
        return ""
    text = "a runaway query" if scope is Scope.QUERIES else "a runaway worker, helper or query"
    text += ", if it is a server" if scope is Scope.SERVERS else ""
    for process in snapshot.update.observation.workload_processes or ():
        if process.workload_uid == pod.uid and process.pool_growth_bytes:
            growth = format_rounded(MEMORY_AVAILABLE, process.growth_bytes)
            text = f"at present {process.name} (PID {process.pid}), which has gained {growth}"
    return sanitize_text(text) + ("; SIGTERM only" if pod.protected else "")


def explain_only_as_cause(rules: Rules, pod: Pod | None, row: RankedPod, signal: str) -> str:
    """Say why a workload is evicted only if it causes the pressure; empty if that is not so."""
    if row.code == VerdictCode.ONLY_AS_CAUSE:
        return row.obstacle or row.why
    is_unlisted = row.code in (VerdictCode.AUTOMATIC, VerdictCode.NOT_OPTED_IN)
    if pod is None or not is_unlisted or resource_of(signal) in DISK_RESOURCES:
        return ""

    classification = classify(rules, pod)
    if not classification.is_only_cause:
        return ""
    if classification.is_automatic:
        return COVERED_AUTOMATICALLY
    return "not opted in, but lastResort is evict"


def _format_only_as_cause(explanation: Explanation, reasons: Mapping[str, str]) -> Iterator[str]:
    pods = _index_pods(explanation)
    cells = [
        (qualified_name(row.pod), _format_used(explanation.signal, pods[row.pod.uid], row), reason)
        for row in explanation.ranking
        if (reason := reasons.get(row.pod.uid))
    ]
    if cells:
        yield from ("", "Evicted only if they cause the pressure:")
        yield from format_table(ONLY_AS_CAUSE_COLUMNS, cells, indent=4)


def format_candidates(
    snapshot: NodeSnapshot, explanation: Explanation, rows: Sequence[RankedPod]
) -> Iterator[str]:
    """Yield one row per candidate, each followed by the reason why it precedes the next."""
    signal, numbers, pods = (
        explanation.signal,
        number_candidates(explanation),
        _index_pods(explanation),
    )
    cells = [
        (
            f"{numbers[row.pod.uid]}.",
            qualified_name(row.pod),
            format_rank_status(explanation, pods[row.pod.uid], row),
            str(row.priority),
            _format_used(signal, pods[row.pod.uid], row),
            format_rounded(signal, row.request) if row.request else EMPTY_CELL,
            disk_usage.format_write_rate(explanation, row.pod.uid) if explanation.spared else "",
        )
        for row in rows
    ]
    head, *lines = format_table(
        (*CANDIDATE_COLUMNS, disk_usage.WRITES_COLUMN if explanation.spared else ""), cells
    )
    yield head
    for line, row, following in zip(lines, rows, (*rows[1:], None), strict=True):
        yield line
        if others := _describe_unit(explanation, pods[row.pod.uid]):
            yield f"      also stops {sanitize_text(others)}"
        if hold := _describe_soft_hold(snapshot, pods[row.pod.uid]):
            yield f"      {hold}"
        if following is not None:
            yield f"      {sanitize_text(explain_order(snapshot, explanation, row, following))}"


def format_exempt(
    explanation: Explanation, rows: Sequence[RankedPod], *, wide: bool
) -> Iterator[str]:
    """Yield workloads that cannot be evicted. Unless `wide`, evictd's own are only counted."""
    if not rows:
        return
    pods = _index_pods(explanation)
    cells = [
        (
            qualified_name(row.pod),
            format_rank_status(explanation, pod, row),
            _format_used(explanation.signal, pod, row),
            _describe_exemption(pod, row),
        )
        for row in rows
        if (pod := pods[row.pod.uid]).managed_by not in OWN_COMPONENTS or wide
    ]
    yield from ("", "Exempt from pressure evictions:")
    yield from format_table(EXEMPT_COLUMNS, cells, indent=4)
    if hidden := len(rows) - len(cells):
        yield f"    evictd's own containers: {hidden} (-o wide lists them)"


def _describe_exemption(pod: Pod, row: RankedPod) -> str:
    if pod.protected and pod.managed_by in OWN_COMPONENTS:
        return "part of evictd"
    if pod.protected and (pod.protected_reason or pod.managed_by):
        return pod.protected_reason or f"managed by {pod.managed_by}"
    if row.code == VerdictCode.NOT_OPTED_IN and is_build(pod):
        return f"add {BUILD_ENTRY}"
    if row.code == VerdictCode.NOT_OPTED_IN and pod.label_problems:
        return pod.label_problems[0]
    if row.code == VerdictCode.NOT_OPTED_IN:
        return "`evictd init --update` adds an entry"
    return row.obstacle


def _index_pods(explanation: Explanation) -> dict[str, Pod]:
    return {entry.pod.uid: entry.pod for entry in explanation.entries}


def build_ranking_document(
    explanation: Explanation, namespace: str | None = None
) -> dict[str, Any]:
    """Build the output of `rank -o json`: each ranked workload and why it precedes the next."""
    numbers, pods = number_candidates(explanation), _index_pods(explanation)
    return {
        "signal": explanation.signal,
        **disk_usage.build_disk_document(explanation),
        **_build_relief_document(explanation),
        "ranking": [
            {
                **msgspec.to_builtins(row),
                "beforeNext": why,
                "position": numbers.get(row.pod.uid),
                "status": format_rank_status(explanation, pods[row.pod.uid], row),
            }
            for row, why in zip(explanation.ranking, (*explanation.between, None), strict=False)
            if namespace in (None, row.pod.namespace)
        ],
    }


def _build_relief_document(explanation: Explanation) -> dict[str, Any]:
    fields = {"shortfall": explanation.shortfall, "reliefs": explanation.reliefs}
    return {name: msgspec.to_builtins(value) for name, value in fields.items() if value}


def format_workloads_block(
    snapshot: NodeSnapshot,
    explanation: Explanation,
    suggested: Iterable[SuggestedEntry],
    namespace: str | None = None,
) -> Iterator[str]:
    """Yield a YAML `workloads:` block with the current settings, or else the `suggested` ones."""
    yield f"# Eviction order on {snapshot.rules.node} for {explanation.signal}."
    yield "# Listed workloads can be evicted, lower priority first, unless protect is true."
    own = {entry.pod.uid for entry in explanation.entries if entry.pod.managed_by in OWN_COMPONENTS}
    rows = [
        row for row in filter_namespace(explanation.ranking, namespace) if row.pod.uid not in own
    ]
    if not rows:
        yield "workloads: {}"
        return
    yield "workloads:"
    pods = _index_pods(explanation)
    guessed = {entry.name: entry for entry in suggested if entry.keys}
    entries = {}  # The formatted settings and the comment of each workload, by UID.
    for row in rows:
        pod = pods[row.pod.uid]
        has_settings = pod.labelled or pod.protected or bool(pod.priority)
        if not has_settings and (entry := guessed.get(name_entry(pod))):
            entries[pod.uid] = format_keys(entry.keys or {}), entry.comment
        else:
            protect = UNLESS_CAUSE if pod.restarts_as_cause else pod.protected
            protection = {"protect": protect} if protect else {}
            entries[pod.uid] = format_keys({"priority": row.priority} | protection), row.why
    names = _name_entries([pods[uid] for uid in entries], entries)
    keys = {uid: f"{format_workload_key(name)}:" for name, uid in names.items()}
    width = max(map(len, keys.values()))
    for uid, key in keys.items():
        settings, why = entries[uid]
        yield f"  {key.ljust(width)} {settings}  # {sanitize_text(why)}"


def _name_entries(pods: Sequence[Pod], entries: Mapping[str, tuple[str, str]]) -> dict[str, str]:
    """Map entry names to their first UID. Replicas share an entry unless their settings differ."""
    settings: dict[str, set[str]] = {}
    for pod in pods:
        settings.setdefault(name_entry(pod), set()).add(entries[pod.uid][0])
    names: dict[str, str] = {}
    for pod in pods:
        name = name_entry(pod)
        names.setdefault(name if len(settings[name]) == 1 else qualified_name(pod), pod.uid)
    return names


def _format_used(signal: str, pod: Pod, row: RankedPod) -> str:
    """Format a workload's usage. Swap is not part of it, but a stop frees that too."""
    if row.usage is None:
        return UNKNOWN
    usage, memory = format_rounded(signal, row.usage), pod.stats and pod.stats.memory
    if resource_of(signal) is Resource.MEMORY and memory and memory.swap_bytes:
        return f"{usage} + {format_rounded(signal, memory.swap_bytes)} swap"
    return usage


def build_explanation_document(
    snapshot: NodeSnapshot, explanation: Explanation, index: int
) -> dict[str, Any]:
    """Build the output of `evictd explain -o json`: a workload's rank and what would change it."""
    uid = explanation.ranking[index].pod.uid
    return {
        "node": snapshot.rules.node,
        "signal": explanation.signal,
        **build_ranking_document(explanation)["ranking"][index],
        **_build_relief_document(explanation),
        "candidates": len(list_candidates(explanation)),
        "changes": suggest_changes(snapshot, explanation, uid),
        "labelProblems": list(_index_pods(explanation)[uid].label_problems),
    }


def summarize_position(explanation: Explanation, index: int) -> str:
    """State in one sentence when the workload would be evicted."""
    row, numbers = explanation.ranking[index], number_candidates(explanation)
    name, signal = qualified_name(row.pod), explanation.signal
    if row.pod.uid not in numbers:
        status = format_rank_status(explanation, explanation.entries[index].pod, row)
        return f"{name} is exempt from pressure evictions: {status.lower()}."
    sentence = f"{name} is candidate {numbers[row.pod.uid]} of {len(numbers)} for {signal}"
    if row.pod.uid == explanation.chosen_uid:
        sentence = f"{name} is evicted first for {signal}"
    exempt = [
        qualified_name(other.pod)
        for other in explanation.ranking[:index]
        if other.pod.uid not in numbers
    ]
    if not exempt:
        return f"{sentence}."
    names = ", ".join(exempt) if len(exempt) <= EXEMPT_NAMES_MAX else f"{len(exempt)} workloads"
    return f"{sentence}. {names} would go before it, but cannot be evicted."


def _describe_row(rules: Rules, explanation: Explanation, row: RankedPod) -> str:
    """Give the reasons for a rank, without repeating that the pod is evicted only as the cause."""
    if row.code != VerdictCode.ONLY_AS_CAUSE:
        return row.why
    entry = next(item for item in explanation.entries if item.pod.uid == row.pod.uid)
    return f"{row.obstacle}; {describe_rank(rules, explanation.signal, entry)}"


def format_explanation(
    snapshot: NodeSnapshot, explanation: Explanation, index: int, *, process_obstacle: str = ""
) -> Iterator[str]:
    """Yield a workload's rank, comparisons with its neighbours and settings that would move it."""
    row = explanation.ranking[index]
    yield from format_node_summary(snapshot, explanation.signal)
    yield from disk_usage.describe_pressure(snapshot, explanation)
    yield from format_relief(
        explanation.signal, explanation.shortfall, explanation.reliefs, snapshot.now.utc
    )
    yield ""
    pod = _index_pods(explanation)[row.pod.uid]
    if explain_only_as_cause(snapshot.rules, pod, row, explanation.signal):
        yield f"{qualified_name(pod)} is {ONLY_AS_CAUSE}."
    else:
        yield summarize_position(explanation, index)
    yield f"  {_describe_row(snapshot.rules, explanation, row)}"
    if row.code in (VerdictCode.NOT_OPTED_IN, VerdictCode.AUTOMATIC):
        setting = find_last_resort(snapshot.rules, pod)
        if setting is not LastResort.NONE:
            yield f"  lastResort: if it causes memory pressure in act mode, {LAST_RESORTS[setting]}"
    if hold := _describe_soft_hold(snapshot, pod):
        yield f"  {hold}"
    yield from _describe_settings(snapshot, pod, process_obstacle)
    if row.expected_relief is not None:
        yield f"  expected relief: {format_amount(explanation.signal, row.expected_relief)}"
    for line in disk_usage.describe_disk_growth(snapshot, explanation, row.pod.uid):
        yield f"  {line}"
    for first, second in pairwise(list_candidates(explanation)):
        if row in (first, second):
            word, other = ("before", second) if row == first else ("after", first)
            reason = explain_order(snapshot, explanation, first, second)
            yield f"  {word} {qualified_name(other.pod)}: {reason}"
    changes = suggest_changes(snapshot, explanation, row.pod.uid)
    yield ""
    yield "What would change it:" if changes else "Nothing would change it."
    for change in changes:
        yield f"  {change.setting}: {change.outcome}"


def _describe_settings(snapshot: NodeSnapshot, pod: Pod, process_obstacle: str) -> Iterator[str]:
    yield from (f"  warning: {sanitize_text(text)}" for text in pod.label_problems)
    if (process := _describe_scope(snapshot, pod)) and process_obstacle:
        yield f"  warning: {sanitize_text(process_obstacle)}"
    elif process:
        yield f"  evictProcesses: if it causes memory pressure, evictd tries one process: {process}"
    if pod.restart_above:
        why = describe_ignored_level(pod)
        outcome = f"ignored, because {why}" if why else "applies with or without pressure"
        yield f"  restartAbove {sanitize_text(pod.restart_above)}: {outcome}"
