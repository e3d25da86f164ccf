"""Let demo nodes work without the `serve` and `nodes` settings of the shipped files.

Those settings predate the defaults that now have the same effect. `deploy/evictd.yaml` keeps them,
because installations have edited it, but the files that `evictd init` writes leave them out.

A *demo node* exists only as messages that a user publishes by hand. `serve` lists the nodes that
this process decides for, and `nodes` has per-node overrides.
"""

from collections.abc import Mapping

from evictd.config.compile import is_loopback, settings_of
from evictd.config.demo_defaults import SHIPPED_DEMO_ENTRY
from evictd.config.profiles import DEFAULT_SERVED_PATTERNS
from evictd.core import structs
from evictd.messages.demo_detection import DEMO_PATTERN, NodeKind
from evictd_schemas.configuration import Configuration

STACK_BROKER = "EVICTD_STACK_BROKER"
"""Set by the Compose files to the URL of their own broker, which no other host uses."""


def migrate_shipped_entry(configuration: Configuration) -> Configuration:
    """Add `demo: true` to the entry that release 0.1.0 shipped without it.

    The entry cannot be dropped instead: it keeps the top-level `profile` and `evictionHard`, and
    any later entry, away from demo nodes.
    """
    unmarked = structs.replace(SHIPPED_DEMO_ENTRY, demo=False)
    nodes = (SHIPPED_DEMO_ENTRY if entry == unmarked else entry for entry in configuration.nodes)
    return structs.replace(configuration, nodes=tuple(nodes))


def with_stack_defaults(
    configuration: Configuration, variables: Mapping[str, str]
) -> Configuration:
    """Give `serve` its default for a private broker, if the broker is the Compose stack's own."""
    if configuration.serve is None and _uses_stack_broker(configuration, variables):
        return structs.replace(configuration, serve=DEFAULT_SERVED_PATTERNS)
    return configuration


def list_redundant_keys(
    written: Configuration, effective: Configuration, variables: Mapping[str, str]
) -> list[str]:
    """Return the keys of a file that have the shipped values, and that the defaults can replace.

    `written` has the file's settings, and `effective` also those of the `variables`.
    """
    keys = []
    is_private = is_loopback(effective.broker) or _uses_stack_broker(effective, variables)
    if written.serve == DEFAULT_SERVED_PATTERNS and is_private:
        keys.append("serve")
    is_shipped = written.nodes == (SHIPPED_DEMO_ENTRY,)
    with_entry, without_entry = (
        settings_of(item, DEMO_PATTERN, NodeKind.DEMO)
        for item in (effective, structs.replace(effective, nodes=()))
    )
    if is_shipped and with_entry == without_entry:
        keys.append("nodes")
    return keys


def has_only_demo_settings(written: Configuration) -> bool:
    """Return whether a file sets nothing for its host, as an unedited copy of a shipped one."""
    return structs.replace(written, serve=None, nodes=()) == Configuration()


def _uses_stack_broker(configuration: Configuration, variables: Mapping[str, str]) -> bool:
    return configuration.broker is not None and configuration.broker == variables.get(STACK_BROKER)
