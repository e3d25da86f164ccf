"""The resource kinds of `get`, `describe` and `watch`, and how arguments select resources.

Each resource is an `Item`: a table row whose first cell is usually its node, with a `document` for
JSON output. As in kubectl, a resource can be selected by any of several names.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import click

from evictd.client import Cache
from evictd.core.workloads.label_hashes import has_labels
from evictd.interfaces.cli.connection import BusOptions, utc_now
from evictd.interfaces.cli.options import qualify
from evictd.interfaces.cli.parameter_types import Choice, Command
from evictd.interfaces.operations.name_lookup import compose_names, resolve_name
from evictd.interfaces.views.disk import inventory as disk_inventory
from evictd.interfaces.views.health import problems
from evictd.interfaces.views.reports.history import (
    EVENT_COLUMNS,
    EVENT_WIDE_COLUMNS,
    find_controller_journal,
    read_event_items,
)
from evictd.interfaces.views.resources import evictions, nodes, responders, workloads
from evictd.interfaces.views.text.formatting import Item, ResourceTable
from evictd.system.concurrency import in_thread

EVENTS = "events"
DISK = "disk"
KINDS = {
    "nodes": nodes.NODES,
    "problems": problems.PROBLEMS,
    "workloads": workloads.WORKLOADS,
    "evictions": evictions.EVICTIONS,
    "requests": evictions.REQUESTS,
    "responders": responders.RESPONDERS,
    "signals": nodes.SIGNALS,
    "conditions": nodes.CONDITIONS,
    "workers": nodes.WORKERS,
    DISK: disk_inventory.DISK,
    # The broker retains no events.
    EVENTS: ResourceTable(
        columns=EVENT_COLUMNS, wide_columns=EVENT_WIDE_COLUMNS, items=lambda _cache, _now: iter(())
    ),
}
NAMESPACED = frozenset({"workloads", "evictions", "requests", EVENTS, DISK})
GROUPED = frozenset({EVENTS, DISK, "problems"})
"""The kinds in which a name selects a group of resources, and need not be a workload's."""
ALL = ("nodes", "workloads", "evictions", "requests", "responders")
"""The kinds that `all` stands for."""
ALIASES = {
    **{kind.removesuffix("s"): kind for kind in KINDS},
    **dict.fromkeys(("pods", "pod", "po", "containers", "container"), "workloads"),
    **dict.fromkeys(("evictionrequests", "evictionrequest", "er"), "requests"),
    "no": "nodes",
    "disks": DISK,
    "ev": EVENTS,
}
_KIND = Choice((*KINDS, "all"), ALIASES)
_LABEL_TERM = re.compile(
    r"!(?P<absent>[\w./-]+)|(?P<key>[\w./-]+)(?:(?P<op>==|!=|=)(?P<value>.*))?"
)


@dataclass(frozen=True, kw_only=True)
class ResourceSelection:
    """A filter on one resource type, such as workloads, by name, namespace and labels.

    With no `names`, `labels` or `namespace`, it selects every resource of that type.
    """

    kind: str
    names: tuple[str, ...] = ()
    namespace: str | None = None
    labels: tuple[Callable[[Mapping[str, str]], bool], ...] = ()

    @property
    def singular(self) -> str:
        return self.kind.removesuffix("s")

    def resolve(self, cache: Cache) -> ResourceSelection:
        """Replace container names and IDs with workload names."""
        if self.kind not in NAMESPACED:
            return self
        items = KINDS[DISK].items(cache, utc_now()) if self.kind == DISK else ()
        # A disk item, such as a volume, can have the same name as a container, and then wins.
        taken = {*self.names_of(item) for item in items}
        names = (name if name in taken else resolve_name(cache, name) for name in self.names)
        return replace(self, names=tuple(names))

    def includes(self, item: Item) -> bool:
        name = (item.document.get("subject") or "") if self.kind == EVENTS else item.name
        owners = item.document.get("workloads", ()) if self.kind == DISK else (name,)
        return (
            (self.namespace is None or any(one.startswith(f"{self.namespace}/") for one in owners))
            and (not self.names or any(one in self.names for one in self.names_of(item)))
            and all(matches(item.document.get("labels", {})) for matches in self.labels)
        )

    def names_of(self, item: Item) -> Iterator[str]:
        """Yield every name that can refer to a resource, starting with its unique one."""
        document = item.document
        if self.kind == EVENTS:
            subject = document.get("subject") or ""
            yield from (document["id"], item.name, item.name.lower(), subject)
            yield from (subject.partition("/")[2], *compose_names(subject))
            return
        # A request's full name starts with its requester, which is the third cell.
        full_name = f"{item.cells[2]}/{item.name}" if self.kind == "requests" else item.name
        yield full_name if self.kind == "nodes" else f"{item.cells[0]} {full_name}"
        yield from (full_name, item.name)
        if self.kind == DISK:
            yield from (document["fileSystem"], document["kind"].lower())
            yield from filter(None, [document.get("name")])
            for user in document.get("workloads", ()):
                yield from (user, user.partition("/")[2], *compose_names(user))
            return
        if self.kind == "conditions":
            yield item.name.lower()
        if self.kind in NAMESPACED:
            namespace, _, name = item.name.partition("/")
            yield from (name, *(document[key] for key in ("uid", "topic") if key in document))
            if pod := document.get("spec", {}).get("target", {}).get("pod"):
                yield from (pod.get("name", ""), f"{namespace}/{pod.get('name')}")


async def select_events(bus: BusOptions, selection: ResourceSelection) -> list[Item]:
    """Read the selected events from the log beside this host's controller journal."""
    items = await in_thread(
        lambda: read_event_items(find_controller_journal(bus.configuration()).parent, bus.node)
    )
    return [item for item in items if selection.includes(item)]


class KindArgument(Choice):
    """The argument `KIND[,KIND]...` or `KIND/NAME`, validated and left for `parse_selections`."""

    def __init__(self, *, singular: bool = False) -> None:
        super().__init__(_KIND.choices, ALIASES)
        if singular:
            self.choices = tuple(kind.removesuffix("s") for kind in self.choices)

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        for kind in value.partition("/")[0].split(","):
            super().convert(kind, param, ctx)
        return value


selector_option = click.option(
    "-l", "--selector", help="Only workloads with these labels: a=b,c!=d,e,!f."
)


def resource_arguments(command: Command) -> Command:
    """Add the arguments `KIND [NAME]...` and `--selector`, which `parse_selections` interprets."""
    for decorate in (
        selector_option,
        click.argument("names", metavar="[NAME]...", nargs=-1),
        click.argument("kind", metavar="KIND", type=KindArgument()),
    ):
        command = decorate(command)
    return command


def parse_selections(
    kind: str, names: Sequence[str], namespace: str | None, selector: str | None
) -> list[ResourceSelection]:
    """Parse kubectl-style resource arguments into one filter per resource type.

    Accepts `KIND[,KIND]... [NAME]...` or `KIND/NAME...`. Raises `click.UsageError`.
    """
    wanted: dict[str, tuple[str, ...]] = {}
    if "/" in kind:
        for word, _, name in (argument.partition("/") for argument in (kind, *names)):
            for resource in _parse_kinds(word):
                wanted[resource] = (*wanted.get(resource, ()), name)
    else:
        wanted = dict.fromkeys(_parse_kinds(kind), tuple(names))
    labels = (
        tuple(map(_parse_label_term, selector.removeprefix("=").split(","))) if selector else ()
    )
    if labels and set(wanted) != {"workloads"}:
        raise click.UsageError("--selector applies only to workloads.")
    selections = []
    for resource, kind_names in wanted.items():
        scope = namespace if resource in NAMESPACED else None
        full = (
            kind_names
            if resource in GROUPED
            else tuple(qualify(name, scope) for name in kind_names)
        )
        selections.append(
            ResourceSelection(kind=resource, names=full, namespace=scope, labels=labels)
        )
    return selections


def _parse_kinds(text: str) -> Iterator[str]:
    for word in text.split(","):
        kind = _KIND.convert(word, None, None)
        yield from ALL if kind == "all" else (kind,)


def _parse_label_term(text: str) -> Callable[[Mapping[str, str]], bool]:
    term = _LABEL_TERM.fullmatch(text.strip())
    if term is None:
        raise click.UsageError(f"--selector: {text!r} is not KEY=VALUE, KEY!=VALUE, KEY or !KEY.")
    if term["absent"]:
        return lambda labels: term["absent"] not in labels
    if term["op"] is None:
        return lambda labels: term["key"] in labels
    if term["op"] == "!=":
        return lambda labels: not has_labels(labels, {term["key"]: term["value"]})
    return lambda labels: has_labels(labels, {term["key"]: term["value"]})
