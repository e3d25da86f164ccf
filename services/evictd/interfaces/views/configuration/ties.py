"""Warn about groups, explicit dependencies and shared namespaces that exempt a candidate."""

from collections.abc import Iterator, Sequence

from evictd.config.errors import Note
from evictd.config.workload_entries import find_entry, is_protection
from evictd.core.compiled_config import Rules
from evictd.core.text.formatting import abbreviate, sanitize_text
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import qualify_names
from evictd.rules.host.selection.ties import find_ties
from evictd_schemas import Pod
from evictd_schemas.configuration import Configuration

NAMES_MAX = 5
WILDCARDS = frozenset("*?[")


def tie_warnings(configuration: Configuration, rules: Rules, pods: Sequence[Pod]) -> Iterator[Note]:
    """Yield a warning for each tie among the running `pods` and the workloads listed by name.

    The configuration's settings must already be applied to `pods`.
    """
    for tie in find_ties(rules, [*pods, *_list_missing(configuration, pods)]):
        names = sorted(map(qualified_name, tie.exempted))
        listed = abbreviate(names, NAMES_MAX)
        entry = find_entry(configuration, tie.holder)
        text = (
            f"{listed} cannot be evicted, even as the cause of pressure: that would also stop "
            f"{qualified_name(tie.holder)}, which cannot be evicted and {tie.relation}; "
            f"to change that, {tie.remedy}"
        )
        yield ("workloads",) if entry is None else ("workloads", entry), sanitize_text(text)


def _list_missing(configuration: Configuration, pods: Sequence[Pod]) -> Iterator[Pod]:
    """Yield a stand-in for each workload that the file names exactly, but that is not running."""
    used = {find_entry(configuration, pod) for pod in pods}
    used.update(pod.runtime_name for pod in pods)
    for pattern, workload in configuration.workloads.items():
        if pattern not in used and WILDCARDS.isdisjoint(pattern):
            prefix, _, name = pattern.rpartition("/")
            namespace = prefix or "*"
            yield Pod(
                namespace=namespace,
                name=name,
                uid=pattern,
                labelled=True,
                protected=is_protection(workload),
                group=workload.group,
                depends_on=qualify_names(namespace, workload.depends_on or ()),
            )
