"""Say which running workloads `evictProcesses` covers, and whose own setting has no effect.

With that setting, evictd ends a single runaway process instead of stopping its whole workload. A
workload is *covered* if the setting is in effect for it.
"""

from collections.abc import Iterator

from evictd.config.errors import Note
from evictd.config.workload_entries import find_entry
from evictd.core.compiled_config import Rules
from evictd.core.workload_rules.processes import Scope, find_scope
from evictd.core.workloads.identity import is_pattern
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import has_built_in_protection, is_active, is_critical
from evictd_schemas import Observation, Pod
from evictd_schemas.configuration import Configuration


def list_covered(rules: Rules, observation: Observation) -> tuple[str, ...]:
    """Return the names of the workloads in which evictd looks for a runaway process."""
    running = filter(is_active, observation.pods or ())
    covered = (pod for pod in running if find_scope(rules, pod) is not Scope.NONE)
    return tuple(sorted(map(qualified_name, covered)))


def warn_about_uncovered(
    configuration: Configuration, rules: Rules, observation: Observation
) -> Iterator[Note]:
    """Warn about each workload whose entry or label sets `evictProcesses` without effect.

    An entry with wildcards gets no warning, because it is expected to match some exempt workloads,
    such as evictd itself.
    """
    for pod in filter(is_active, observation.pods or ()):
        if not pod.evict_processes or find_scope(rules, pod) is not Scope.NONE:
            continue
        entry, exemption = find_entry(configuration, pod), _describe_exemption(pod)
        text = f"has no effect on {qualified_name(pod)}"
        if entry is None or not configuration.workloads[entry].evict_processes:
            reason = exemption or "since builds and profile kubelet ignore it"
            yield ("workloads",), f"the label evictd.evict-processes {text}, {reason}; remove it"
        elif exemption and not is_pattern(entry):  # other reasons show when the file is loaded
            yield ("workloads", entry, "evictProcesses"), f"{text}, {exemption}; remove it"


def _describe_exemption(pod: Pod) -> str:
    """Return a clause that says why evictd never ends the workload's processes, or else ""."""
    if has_built_in_protection(pod):
        reason = pod.protected_reason or pod.managed_by
        return "which has built-in protection" + (f": {reason}" if reason else "")
    return "which is critical" if is_critical(pod) else ""
