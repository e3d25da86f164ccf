"""Resolve the names that an operator types to workloads, Evictions and requests.

The `cache` holds the retained messages of all nodes. A *demo node* exists only as messages on the
bus, so a real host's workload wins if both have the same name.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime

from evictd.client import Cache, CacheEntry
from evictd.core.errors import NotFoundError
from evictd.core.text.formatting import join_names
from evictd.core.workload_rules.outages import list_reported
from evictd.core.workloads.identity import identify_stopped
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.views.health.node_health import explain_unreachable
from evictd.interfaces.views.resources.demo_nodes import (
    classify_node,
    describe_simulated_stop,
    find_simulated_stops,
)
from evictd.interfaces.views.resources.evictions import target_of
from evictd.interfaces.views.text.spelling_suggestions import suggest
from evictd.messages.demo_detection import NodeKind
from evictd.rules.eviction_requests.targets import is_terminal
from evictd_schemas import Eviction, EvictionRequest, Pod, PodReference, Stopped, topics

NO_STOPPED_WORKLOADS = "no workloads are stopped by evictd"

NAMES_MAX = 20
"""Maximum number of names listed in an error message."""
NOT_FOUND_HINTS = {
    "eviction": "; `evictd history` lists finished evictions",
    "running workload": "; use --node for another node, or `evictd status` for stopped workloads",
}
"""Advice appended to the not-found error, by resource kind."""
WORKLOAD_KINDS = ("pod", "pods", "po", "workload", "workloads")
"""Prefixes of kubectl's `KIND/NAME` form. A namespace with the same name takes precedence."""
CONTAINER_ID = re.compile(r"[0-9a-f]{12,64}")
"""At least as long as in `docker ps`, so that a mistyped name cannot match an ID by chance."""


def find_one[T](
    kind: str,
    text: str,
    objects: Iterable[T],
    names_of: Callable[[T], Iterable[str]],
    cache: Cache | None = None,
) -> T:
    """Return the object called `text`. Raises `NotFoundError` if none or several match.

    `names_of` returns an object's accepted names. The first must be unique and is used in errors.
    If that starts with a node, pass the `cache`, so that a real host's object wins over a demo's.
    """
    by_name = {next(iter(names_of(item))): item for item in objects}
    matches = {name: item for name, item in by_name.items() if text in tuple(names_of(item))}
    if cache is not None:
        real = {
            name: item for name, item in matches.items() if _is_real(cache, name.partition(" ")[0])
        }
        matches = real or matches
    if len(matches) == 1:
        return next(iter(matches.values()))
    if matches:
        raise NotFoundError(_describe_ambiguity(text, list(matches)[:NAMES_MAX]))
    known = ", ".join(list(by_name)[:NAMES_MAX])
    others = f"; available: {known}" if known else ""
    message = f"there is no {kind} {text!r}{others}{NOT_FOUND_HINTS.get(kind, '')}"
    hint = suggest(text, (*names_of(item) for item in by_name.values()))
    raise NotFoundError(f"{message}.{hint}" if hint else message)


def _is_real(cache: Cache, node: str) -> bool:
    return classify_node(cache, node) is NodeKind.HOST


def _describe_ambiguity(text: str, matches: Sequence[str]) -> str:
    """Explain how to choose among `matches`, each written `NODE NAME` or `NAME`."""
    nodes, _, names = zip(*(match.rpartition(" ") for match in matches), strict=True)
    if len(set(names)) == 1:
        return f"{names[0]} exists on {join_names(nodes, len(nodes))}; use --node"
    return f"{text!r} matches {', '.join(dict.fromkeys(names))}; use the full name"


def compose_names(workload: str) -> Iterator[str]:
    """Yield the default container names of `project/service` under Compose v2 and v1."""
    project, _, name = workload.partition("/")
    service, _, replica = name.rpartition("-")
    for separator in "-_":
        yield separator.join((project, name, "1"))
        if replica.isdigit():
            yield separator.join((project, service, replica))


def resolve_container(text: str, workloads: Iterable[tuple[str, Pod | Stopped | None]]) -> str:
    """Translate a container name, alias or ID to `namespace/name`; return any other text unchanged.

    `workloads` pairs each `namespace/name` with its record, or None if the container is gone.
    Workload names take precedence. Raises `NotFoundError` if several workloads match.
    """
    namespace, _, short = text.rpartition("/")
    matches: dict[str, None] = {}  # an ordered set
    for name, record in workloads:
        own_namespace, _, own_name = name.partition("/")
        if namespace not in ("", own_namespace):
            continue
        if short == own_name:
            return text
        container = "" if record is None else record.runtime_name
        has_id = record and CONTAINER_ID.fullmatch(short) and record.runtime_id.startswith(short)
        aliases = record.aliases if isinstance(record, Pod) else ()
        is_alias = any(short == alias.partition("/")[2] for alias in aliases)
        # If the container's name is unknown, assume one of Compose's defaults.
        container_names = (container,) if container else compose_names(name)
        if has_id or is_alias or short in container_names:
            matches[name] = None
    if len(matches) > 1:
        raise NotFoundError(_describe_ambiguity(text, list(matches)[:NAMES_MAX]))
    return next(iter(matches), text)


def resolve_name(cache: Cache, text: str) -> str:
    """Translate a container name or ID to a workload's `namespace/name`, using retained messages.

    Prefers each workload's newest record and strips a prefix such as `pod/`. Other text is returned
    unchanged.
    """
    # Keyed by node and workload. Later sources know more, and overwrite the earlier ones.
    records: dict[tuple[str, str], Pod | Stopped | None] = {
        (decision.parsed_topic.node, qualified_name(row.pod)): None
        for decision in cache.objects(topics.DECISION)
        for row in decision.message.ranking
    }
    for eviction in cache.objects(topics.EVICTION):
        records[eviction.parsed_topic.node, target_of(eviction)] = None
    for node, reported in list_reported_pods(cache):
        records[node, qualified_name(reported)] = None
    for stopped in cache.objects(topics.STOPPED):
        records[stopped.parsed_topic.node, stopped.parsed_topic.namespaced_name] = stopped.message
    for observation in cache.objects(topics.OBSERVATION):
        for pod in observation.message.pods or ():
            records[observation.parsed_topic.node, qualified_name(pod)] = pod
    kind, _, rest = text.partition("/")
    if (
        rest
        and kind in WORKLOAD_KINDS
        and not any(key.startswith(f"{kind}/") for _, key in records)
    ):
        text = rest

    # A demo's pod must not hide the container of a real workload, nor make its name ambiguous.
    hosts = {node for node in {node for node, _ in records} if _is_real(cache, node)}
    real = [(name, record) for (node, name), record in records.items() if node in hosts]
    resolved = resolve_container(text, real)
    if resolved != text or any(text in (name, name.partition("/")[2]) for name, _ in real):
        return resolved
    return resolve_container(text, ((name, record) for (_, name), record in records.items()))


def eviction_names(entry: CacheEntry[Eviction]) -> Iterable[str]:
    """Return the names by which a user can select an Eviction, including its topic and workload."""
    name = entry.parsed_topic.namespaced_name
    return f"{entry.parsed_topic.node} {name}", name, *_short_names(entry)


def request_names(entry: CacheEntry[EvictionRequest]) -> Iterable[str]:
    """Return the names by which a user can select an eviction request.

    The full name includes the requester.
    """
    name = entry.parsed_topic.namespaced_name
    full_name = f"{entry.parsed_topic.participant}/{name}"
    return f"{entry.parsed_topic.node} {full_name}", full_name, name, *_short_names(entry)


def _short_names(entry: CacheEntry[Eviction] | CacheEntry[EvictionRequest]) -> Iterable[str]:
    target = target_of(entry)
    return entry.parsed_topic.names["name"], target, target.partition("/")[2], entry.topic


def pod_names(entry: tuple[str, Pod | PodReference]) -> Iterable[str]:
    """Return the names by which a user can select a workload on a node, including its UID."""
    node, pod = entry
    return f"{node} {qualified_name(pod)}", qualified_name(pod), pod.name, pod.uid


def find_running_pod(cache: Cache, name: str) -> tuple[str, Pod]:
    """Return the running workload called `name` with its node. Raises `NotFoundError`."""
    name = resolve_name(cache, name)
    running = [
        (entry.parsed_topic.node, pod)
        for entry in cache.objects(topics.OBSERVATION)
        for pod in entry.message.pods or ()
        if not is_terminal(pod)
    ]
    return find_workload(cache, name, running)


def find_workload[P: Pod | PodReference](
    cache: Cache, name: str, running: Sequence[tuple[str, P]]
) -> tuple[str, P]:
    """Find a running workload by name and return it with its node.

    Raises `NotFoundError`, which suggests `evictd restore` if evictd has stopped the workload.
    """
    stopped = next(
        (item for item in list_stopped_pods(cache) if name in tuple(pod_names(item))), None
    )
    nodes = {node for node, pod in running if name in tuple(pod_names((node, pod)))}
    if stopped is not None and _is_real(cache, stopped[0]):
        nodes = {node for node in nodes if _is_real(cache, node)}
    if stopped is not None and not nodes:
        node, reference = stopped
        raise NotFoundError(
            f"{qualified_name(reference)} on {node} was stopped by evictd; see `evictd status` "
            "for details, or start it with `evictd restore`"
        )

    node, pod = find_listed(cache, name, running)
    if pod.uid in find_simulated_stops(cache, node):
        raise NotFoundError(describe_simulated_stop(qualified_name(pod), node))
    return node, pod


def find_listed[P: Pod | PodReference](
    cache: Cache, name: str, workloads: Sequence[tuple[str, P]], alternative: str = ""
) -> tuple[str, P]:
    """Like `find_one`, but if a node's list is incomplete, say that the workload may still exist.

    `alternative` is further advice for that error.
    """
    if not any(name in tuple(pod_names(item)) for item in workloads):
        require_complete_list(name, list_incomplete_nodes(cache), alternative)
    return find_one("workload", name, workloads, pod_names, cache)


def list_incomplete_nodes(cache: Cache) -> list[str]:
    """Return the nodes that may run unlisted workloads, such as those that do not report."""
    now = datetime.now(UTC)
    return [
        item.parsed_topic.node
        for item in cache.objects(topics.OBSERVATION)
        if not item.message.pods_complete
        or (
            explain_unreachable(cache, item.parsed_topic.node, now)
            and _is_real(cache, item.parsed_topic.node)
        )
    ]


def require_complete_list(name: str, incomplete: Sequence[str], alternative: str = "") -> None:
    """Raise `NotFoundError` if the unknown workload `name` may run on an `incomplete` node."""
    if incomplete:
        raise NotFoundError(
            f"{name!r} is not listed, but the workloads of {', '.join(incomplete[:NAMES_MAX])} "
            f"are not all known at present; check `evictd status` and try again{alternative}"
        )


def find_stopped_pod(
    stopped: Sequence[tuple[str, PodReference]], name: str
) -> tuple[str, PodReference]:
    """Return the stopped workload called `name` with its node. Raises `NotFoundError`."""
    if not stopped:
        raise NotFoundError(NO_STOPPED_WORKLOADS)
    if not any(name in tuple(pod_names(item)) for item in stopped):
        others = ", ".join(qualified_name(pod) for _, pod in stopped[:NAMES_MAX])
        raise NotFoundError(f"{name!r} is not among the workloads stopped by evictd: {others}")
    return find_one("workload", name, stopped, pod_names)


def list_known_pods(cache: Cache) -> Iterator[tuple[str, Pod | PodReference]]:
    """Yield each observed workload with its node.

    If a node has no retained observation, as after a manual publish, use the workloads in its
    latest decision.
    """
    for entry in cache.objects(topics.OBSERVATION):
        for pod in entry.message.pods or ():
            yield entry.parsed_topic.node, pod
    for decision in cache.objects(topics.DECISION):
        if cache.get(topics.OBSERVATION, decision.parsed_topic.node) is None:
            for row in decision.message.ranking:
                yield decision.parsed_topic.node, row.pod


def list_services(cache: Cache) -> Iterator[tuple[str, PodReference]]:
    """Yield the further names that a scaled service answers to, each with its node and no UID.

    These are `web` for a service whose replicas are `web-1` and `web-2`, and `web-1` for an only
    replica that is called `web`.
    """
    running = ((node, pod) for node, pod in list_known_pods(cache) if isinstance(pod, Pod))
    stopped = (
        (
            entry.parsed_topic.node,
            identify_stopped(entry.parsed_topic.namespaced_name, entry.message),
        )
        for entry in cache.objects(topics.STOPPED)
    )
    workloads = [*running, *stopped]
    taken = {(node, pod.namespace, pod.name) for node, pod in workloads}
    for node, pod in workloads:
        for name in filter(None, (pod.service, pod.replica_name)):
            if (node, pod.namespace, name) not in taken:
                yield node, PodReference(namespace=pod.namespace, name=name, uid="")


def list_stopped_pods(cache: Cache) -> Iterator[tuple[str, PodReference]]:
    """Yield each workload stopped by evictd, with its node."""
    for entry in cache.objects(topics.STOPPED):
        names = entry.parsed_topic.names
        pod = PodReference(namespace=names["namespace"], name=names["name"], uid=entry.message.uid)
        yield entry.parsed_topic.node, pod


def list_reported_pods(cache: Cache) -> Iterator[tuple[str, PodReference]]:
    """Yield the workloads that a responder reports as down or as a stale proxy, with their node."""
    for entry in cache.objects(topics.WORKER):
        for pod in list_reported(entry.message):
            yield entry.parsed_topic.node, pod
