"""Convert the node configuration formats of GKE and of EKS's nodeadm to the kubelet's."""

import email
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from evictd.config.entry_merging import override, patch
from evictd.config.errors import ConfigProblem, ConfigurationError, SourceLocation
from evictd.config.kubelet.flags import Entry, as_sequence
from evictd.config.parser import Items, Mapping, Node, Scalar, parse_document
from evictd.core.signals import names

GKE_SIGNALS = {
    "memoryAvailable": names.MEMORY_AVAILABLE,
    "nodefsAvailable": names.NODEFS_AVAILABLE,
    "nodefsInodesFree": names.NODEFS_INODES_FREE,
    "imagefsAvailable": names.IMAGEFS_AVAILABLE,
    "imagefsInodesFree": names.IMAGEFS_INODES_FREE,
    "pidAvailable": names.PID_AVAILABLE,
}
GKE_SIGNAL_MAPS = ("evictionSoft", "evictionSoftGracePeriod", "evictionMinimumReclaim")
GKE_FIELDS = {
    "evictionMaxPodGracePeriodSeconds": "evictionMaxPodGracePeriod",
    "imageGcHighThresholdPercent": "imageGCHighThresholdPercent",
    "imageGcLowThresholdPercent": "imageGCLowThresholdPercent",
}

NODEADM_GROUP = "node.eks.aws"
NODEADM_MEDIA_TYPE = f"application/{NODEADM_GROUP}"
NODEADM_DEFAULTS = """
spec:
  kubelet:
    config:
      evictionHard: {memory.available: 100Mi, nodefs.available: 10%, nodefs.inodesFree: 5%}
"""
"""nodeadm merges a NodeConfig into these thresholds, signal by signal."""
FIELDS_PATH = ("spec", "kubelet", "config")
FLAGS_PATH = ("spec", "kubelet", "flags")
MIME_START = re.compile(r"\s*(MIME-Version|Content-Type):", re.IGNORECASE)


def convert_gke_fields(node: Mapping) -> Mapping:
    """Give the eviction settings in GKE's `kubeletConfig` the names that the kubelet uses."""
    entries = tuple(
        (key, _rename_keys(value, GKE_SIGNALS))
        if key.text in GKE_SIGNAL_MAPS and isinstance(value, Mapping)
        else (key, value)
        for key, value in node.entries
    )
    return _rename_keys(replace(node, entries=entries), GKE_FIELDS)


def _rename_keys(node: Mapping, new_names: dict[str, str]) -> Mapping:
    entries = tuple(
        (replace(key, text=new_names.get(key.text, key.text)), value) for key, value in node.entries
    )
    return replace(node, entries=entries)


def is_user_data(text: str) -> bool:
    """Whether a text is a MIME document, as EC2 user data with several parts is."""
    return MIME_START.match(text) is not None


def split_user_data(text: str, source: str) -> Iterator[tuple[str, str]]:
    """Yield the media type and text of each part. Leading blank lines keep its line numbers.

    Raises `ConfigurationError` for a malformed document, in which a part could be overlooked.
    """
    try:
        parts = list(email.message_from_bytes(text.lstrip().encode(errors="replace")).walk())
    except RecursionError:
        parts = []
    if not parts or any(part.defects for part in parts):
        message = "invalid MIME document; check the boundaries and the empty line after each header"
        location = SourceLocation(source=source, line=1, column=1)
        raise ConfigurationError([ConfigProblem(location=location, path=(), text=message)])
    position = 0
    for part in parts:
        if isinstance(payload := part.get_payload(decode=True), bytes):
            content = payload.decode(errors="replace")
            position = max(position, text.find(content, position))
            yield part.get_content_type(), "\n" * text.count("\n", 0, position) + content


def merge_node_configs(documents: Sequence[Node]) -> list[Node]:
    """Combine nodeadm's defaults and NodeConfigs into one document, and keep the other documents.

    Later fields win, and flags are appended.
    """
    configs = [root for root in documents if isinstance(root, Mapping) and _is_node_config(root)]
    if not configs:
        return list(documents)
    defaults = parse_document(NODEADM_DEFAULTS, "nodeadm's defaults")
    entries: Sequence[Entry] = defaults.entries if isinstance(defaults, Mapping) else ()
    for config in configs:
        entries = patch(entries, config.entries)
    merged: Node = Mapping(location=configs[0].location, entries=tuple(entries))
    lists = (_find_at(config, FLAGS_PATH) for config in configs)
    flags = tuple(flag for node in lists if node is not None for flag in as_sequence(node))
    merged = _replace_at(merged, FLAGS_PATH, Items(location=merged.location, items=flags))
    return [merged, *(root for root in documents if root not in configs)]


def _is_node_config(root: Mapping) -> bool:
    """Recognize a NodeConfig by its API group, or by sections that no other installer has."""
    version = root.get("apiVersion")
    if isinstance(version, Scalar) and version.text.startswith(f"{NODEADM_GROUP}/"):
        return True
    return any(_find_at(root, path) for path in (FIELDS_PATH, FLAGS_PATH))


def _find_at(node: Node | None, path: Sequence[str]) -> Node | None:
    for name in path:
        node = node.get(name) if isinstance(node, Mapping) else None
    return node


def _replace_at(node: Node, path: Sequence[str], value: Node) -> Node:
    """Set the value at a key path, unless one of its parents is not a mapping."""
    if not path:
        return value
    if not isinstance(node, Mapping):
        return node
    child = node.get(path[0]) or Mapping(location=node.location, entries=())
    key = Scalar(location=child.location, text=path[0], plain=True)
    entries = override(node.entries, [(key, _replace_at(child, path[1:], value))])
    return replace(node, entries=tuple(entries))
