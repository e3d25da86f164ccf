"""Warn about workloads that are configured as evictable, but that evictd can never evict.

Some workloads must stop together: the members of a group, a workload and its explicit dependents,
and containers that share a Linux namespace. A *tie* is such a relation between an evictable
workload and one that must not be stopped, the tie's `holder`. Evicting the first would also stop
the holder, so the tie exempts both.
"""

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
    """Yield the key path and the text of a warning for each tie.

    This covers the running `pods`, and the workloads that the file names but that are not running.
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
        path = ("workloads",) if entry is None else ("workloads", entry)
        yield path, sanitize_text(text)


def _list_missing(configuration: Configuration, pods: Sequence[Pod]) -> Iterator[Pod]:
    """Yield a stand-in for each workload that the file names exactly, but that is not running."""
    # An entry can name a running workload by `namespace/name` or by its container's name.
    running_names = {find_entry(configuration, pod) for pod in pods}
    running_names.update(pod.runtime_name for pod in pods)
    for pattern, workload in configuration.workloads.items():
        if pattern not in running_names and WILDCARDS.isdisjoint(pattern):
            prefix, _, name = pattern.rpartition("/")
            namespace = prefix or "*"  # An entry without a namespace matches in any.
            yield Pod(
                namespace=namespace,
                name=name,
                uid=pattern,
                labelled=True,  # An entry opts a workload in, as a label does.
                protected=is_protection(workload),
                group=workload.group,
                depends_on=qualify_names(namespace, workload.depends_on or ()),
            )
