"""Hold a process's current configuration, which a reload replaces.

A node's rules are its eviction settings, compiled from the configuration. `home` is the node on
which the process runs.
"""

from collections.abc import Callable, Iterable
from functools import lru_cache, partial

from evictd.config import rules_for, rules_of
from evictd.core.compiled_config import Rules
from evictd.framework.node_ownership import NODES_MAX
from evictd.messages.demo_detection import NodeKind
from evictd.runtimes.interface import ConfigurableReclaimer, Runtime, SettingsCache
from evictd.runtimes.settings import (
    WorkloadSettings,
    build_settings_lookup,
    compile_reclaim_settings,
)
from evictd_schemas.configuration import Configuration

RULES_CACHE_MAX = 4 * NODES_MAX
"""Node names come from topics, so any client can invent more than a process serves."""
DISPLAYED_RULES_CACHE_MAX = 10_000
"""A gateway shows every node of a fleet."""


class LiveConfiguration:
    """Looks up rules and workload settings in the current configuration of node `home`."""

    def __init__(self, configuration: Configuration, home: str) -> None:
        self.home = home
        self._listeners: list[Callable[[], Iterable[str] | None]] = []
        self.replace(configuration)

    def replace(self, configuration: Configuration) -> list[str]:
        """Switch to another configuration, call the listeners, and return their remarks."""
        self.current = configuration
        self._served = lru_cache(RULES_CACHE_MAX)(partial(rules_for, configuration, self.home))
        self._displayed = lru_cache(DISPLAYED_RULES_CACHE_MAX)(partial(rules_of, configuration))
        self._settings_for = build_settings_lookup(configuration)
        return [remark for listener in self._listeners for remark in listener() or ()]

    def subscribe(self, listener: Callable[[], Iterable[str] | None]) -> None:
        """Call `listener` after each replacement. It must not block, and may say what it did."""
        self._listeners.append(listener)

    def subscribe_runtime(self, runtime: Runtime) -> None:
        """Apply each replacement to a runtime's cached workloads and reclaim steps."""
        if isinstance(runtime, SettingsCache):
            self.subscribe(runtime.drop_cached_settings)
        if isinstance(runtime, ConfigurableReclaimer):
            self.subscribe(
                lambda: runtime.configure_reclaim(compile_reclaim_settings(self.current))
            )

    def rules_for(self, node: str, kind: NodeKind | None = None) -> Rules | None:
        """Return a node's rules, or None if this process makes no decisions for it."""
        return self._served(node, kind)

    def rules_of(self, node: str, kind: NodeKind = NodeKind.HOST) -> Rules:
        """Return the rules that this configuration gives any node."""
        return self._displayed(node, kind)

    def settings_for(self, namespace: str, name: str) -> WorkloadSettings | None:
        """Return a workload's entry under `workloads`. May be called from any thread."""
        return self._settings_for(namespace, name)
