"""Recognize the files of K3s and RKE2, whose kubelet does not start from the upstream defaults.

The defaults are those of `defaultKubeletConfig` in K3s's `pkg/daemons/agent/agent.go`. RKE2 runs
the same agent.
"""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from evictd.config.entry_merging import find_value
from evictd.config.kubelet.flags import Entry
from evictd.config.parser import Mapping, parse_document

SOURCE = "the defaults of K3s and RKE2"
HARD_DEFAULTS = {"imagefs.available": "5%", "nodefs.available": "5%"}
DEFAULTS = {
    "evictionHard": HARD_DEFAULTS,
    "evictionMinimumReclaim": dict.fromkeys(HARD_DEFAULTS, "10%"),
}
K3D_API_GROUP = "k3d.io/"
KEYS = frozenset({"kubelet-arg", "cluster-init", "tls-san", "write-kubeconfig-mode"})
"""Keys of their `config.yaml` that no other installer has."""
PATH = re.compile(r"rancher/(k3s|rke2)/")
COMMAND = re.compile(r"--kubelet-arg\b|\b(k3s|rke2)\s+(server|agent)\b")
NO_MEMORY_THRESHOLD = (
    "K3s and RKE2 have no default threshold for memory.available, so the kubelet never evicts for"
    " memory; to add one, set the kubelet-arg"
    " eviction-hard=memory.available<100Mi,imagefs.available<5%,nodefs.available<5%"
)


def read_defaults() -> list[Entry]:
    root = parse_document(json.dumps(DEFAULTS), SOURCE)
    return list(root.entries) if isinstance(root, Mapping) else []


def has_threshold(entries: Sequence[Entry], signal: str) -> bool:
    maps = (find_value(entries, name) for name in ("evictionHard", "evictionSoft"))
    return any(isinstance(item, Mapping) and item.get(signal) is not None for item in maps)


def drop_unused_defaults(entries: Sequence[Entry]) -> Iterator[Entry]:
    """Yield the entries without the default minimum reclaim of signals that have no threshold."""
    for key, value in entries:
        if key.location.source != SOURCE or not isinstance(value, Mapping):
            yield key, value
        elif used := tuple(item for item in value.entries if has_threshold(entries, item[0].text)):
            yield key, replace(value, entries=used)
