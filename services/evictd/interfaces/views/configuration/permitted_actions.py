"""Summarize what a configuration lets evictd stop and delete in act mode, and what it spares.

A workload is *unlisted* if neither a `workloads:` entry nor a label opts it in to evictions. "Only
as the cause" means that it is stopped only if its own growth causes the pressure.
"""

import textwrap
from collections.abc import Iterator

from evictd.core.compiled_config import LastResort, Rules
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.text.formatting import sanitize_text
from evictd.core.workload_rules.classification import classify
from evictd.core.workload_rules.restart_level import has_restart_level
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import OWN_COMPONENTS
from evictd.interfaces.views.configuration.process_settings import list_covered
from evictd.interfaces.views.predictions.ranking import explain_only_as_cause, number_candidates
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking
from evictd_schemas.configuration import Configuration
from evictd_schemas.reclaim import Reclaim
from evictd_schemas.values.decision import Candidates, VerdictCode
from evictd_schemas.values.orders import (
    BUILD_CACHE,
    DANGLING_IMAGES,
    DEAD_CONTAINERS,
    TRUNCATE_LOGS,
    UNUSED_IMAGES,
)

HEADING = "In act mode:"
"""`./install` prints the paragraph that starts with this line."""
LINE_WIDTH = 80
LABEL_WIDTH = 24

STOPPED = "May be stopped"
STOPPED_AS_CAUSE = "Only as the cause"
PROTECTED = "Protected"
UNLISTED = "Unlisted, left running"

DELETED_DATA = {
    DANGLING_IMAGES: "dangling images",
    BUILD_CACHE: "unused build cache",
    UNUSED_IMAGES: "unused tagged images",
    DEAD_CONTAINERS: "exited containers",
    TRUNCATE_LOGS: "the contents of unrotated logs",
}
LAST_RESORTS = {
    LastResort.STEER: "becomes the kernel's first victim",
    LastResort.EVICT: "is stopped",
}


def format_permitted_actions(snapshot: NodeSnapshot, configuration: Configuration) -> Iterator[str]:
    """Yield a paragraph that names the running workloads and the data that evictd may act on."""
    rules, observation = snapshot.rules, snapshot.update.observation
    groups = _group_workloads(snapshot)
    restarted = (qualified_name(pod) for pod in observation.pods or () if has_restart_level(pod))
    rows = {
        PROTECTED: groups[PROTECTED] or ["no workload"],
        STOPPED: groups[STOPPED] or ["no workload"],
        STOPPED_AS_CAUSE: groups[STOPPED_AS_CAUSE],
        UNLISTED: groups[UNLISTED],
        "Covered automatically": [*_describe_auto_coverage(snapshot)],
        "May lose one process": list_covered(rules, observation),
        "Has a restartAbove": sorted(restarted),
        "Reloaded if needed": [*_describe_reloads(configuration)],
        "Last resort": [*_describe_last_resort(rules)],
        "Deleted on a low disk": [*_describe_deletions(rules, configuration.reclaim)]
        or ["nothing"],
    }
    yield HEADING
    for label, items in rows.items():
        yield from textwrap.wrap(
            sanitize_text(", ".join(items)),
            LINE_WIDTH,
            initial_indent=f"  {label + ':':<{LABEL_WIDTH}}",
            subsequent_indent=" " * (LABEL_WIDTH + 2),
            break_long_words=False,
            break_on_hyphens=False,
        )


def _group_workloads(snapshot: NodeSnapshot) -> dict[str, list[str]]:
    """Sort the names of the workloads, except evictd's own, by what memory pressure can do."""
    explanation = explain_ranking(snapshot, MEMORY_AVAILABLE)
    candidates = number_candidates(explanation)
    pods = {entry.pod.uid: entry.pod for entry in explanation.entries}
    groups: dict[str, list[str]] = {STOPPED: [], STOPPED_AS_CAUSE: [], PROTECTED: [], UNLISTED: []}
    for row in explanation.ranking:
        pod = pods[row.pod.uid]
        if pod.managed_by in OWN_COMPONENTS:
            continue
        if pod.uid in candidates:
            label = STOPPED
        elif explain_only_as_cause(snapshot.rules, pod, row, MEMORY_AVAILABLE):
            label = STOPPED_AS_CAUSE
        else:
            is_unlisted = row.code in (VerdictCode.NOT_OPTED_IN, VerdictCode.AUTOMATIC)
            label = UNLISTED if is_unlisted else PROTECTED
        groups[label].append(qualified_name(pod))
    return {label: sorted(names) for label, names in groups.items()}


def _describe_auto_coverage(snapshot: NodeSnapshot) -> Iterator[str]:
    rules = snapshot.rules
    if rules.candidates is Candidates.AUTO and rules.profile.attributes_growth:
        pods = snapshot.update.observation.pods or ()
        covered = (pod for pod in pods if classify(rules, pod).is_automatic)
        yield from sorted(map(qualified_name, covered))
        yield (
            "later containers (candidates: auto). A service is stopped if it causes the "
            "pressure, unless it is a recognized data store, proxy, DNS server or VPN"
        )


def _describe_reloads(configuration: Configuration) -> Iterator[str]:
    for name, entry in configuration.workloads.items():
        if entry.reload_command:
            yield f"{name} (its reloadCommand runs if a restart changes an address)"


def _describe_last_resort(rules: Rules) -> Iterator[str]:
    if effect := LAST_RESORTS.get(rules.last_resort):
        yield f"an unlisted container, a build or a host process that exhausts memory {effect}"
        yield from (f"except {pattern}" for pattern in rules.last_resort_exclude)


def _describe_deletions(rules: Rules, reclaim: Reclaim) -> Iterator[str]:
    """Describe each enabled reclaim step."""
    steps, policy = rules.reclaim_steps, rules.image_gc
    if steps is None:
        # None selects the kubelet's own reclaim steps, which no container engine implements. Data
        # is then deleted only by image garbage collection, if that is enabled.
        switches = {
            DANGLING_IMAGES: reclaim.dangling_images.enabled,
            BUILD_CACHE: reclaim.build_cache.enabled,
            UNUSED_IMAGES: True,
        }
        steps = tuple(step for step, is_on in switches.items() if is_on and policy is not None)
    for step in steps:
        text = DELETED_DATA[step]
        if step == UNUSED_IMAGES and policy is not None:
            text += f" (from {policy.high_percent}% disk usage down to {policy.low_percent}%)"
        yield text
