"""Warn about configured responders that do not fit in a workload's responder chain.

The chain lists the responders that run, in order, before a workload is stopped. Its length is
limited, and the responders beyond the limit are omitted.
"""

from collections.abc import Iterator, Sequence

from evictd.config.errors import Note
from evictd.config.validation.responders import build_registration
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_requests.responder_chain_preview import preview_chain
from evictd.rules.eviction_requests.responders import describe_omitted
from evictd_schemas import Pod
from evictd_schemas.configuration import Configuration


def warn_about_omitted_responders(
    configuration: Configuration, pods: Sequence[Pod]
) -> Iterator[Note]:
    """Yield a warning for each set of responders that a running or a future workload would omit."""
    registrations = {entry.name: build_registration(entry) for entry in configuration.responders}
    running = [(qualified_name(pod), pod) for pod in pods]

    # Maps each set of omitted responders to the first workload that would omit it.
    subjects: dict[tuple[str, ...], str] = {}
    for subject, pod in (*running, *_list_stand_ins(configuration)):
        if omitted := preview_chain(pod, registrations).omitted:
            subjects.setdefault(omitted, subject)

    for omitted, subject in subjects.items():
        index = list(registrations).index(omitted[0])
        yield ("responders", index, "name"), describe_omitted(omitted, subject)


def _list_stand_ins(configuration: Configuration) -> Iterator[tuple[str, Pod]]:
    """Yield made-up pods that stand for future workloads, each after a description of it.

    There is one for each responder's selector and namespace, and one for each `workloads:` entry
    that lists responders.
    """
    for entry in configuration.responders:
        labels = {} if entry.selector is None else entry.selector.match_labels
        for namespace in entry.namespaces or ("",):
            pod = Pod(namespace=namespace, name="", uid="", labels=labels)
            yield f"a workload that {entry.name} selects", pod

    for pattern, workload in configuration.workloads.items():
        if workload.responders:
            namespace, _, name = pattern.rpartition("/")
            pod = Pod(
                namespace=namespace, name=name, uid="", eviction_responders=workload.responders
            )
            yield pattern, pod
