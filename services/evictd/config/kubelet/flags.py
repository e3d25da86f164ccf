"""Parse the kubelet's eviction flags and convert them to configuration keys."""

import re
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import replace

from evictd.config.errors import SourceLocation
from evictd.config.kubelet.unit_files import Text, split_words
from evictd.config.parser import Items, Mapping, Node, Scalar

type Entry = tuple[Scalar, Node]

BOOLEAN_FLAGS = ("local-storage-capacity-isolation", "merge-default-eviction-settings")
RENAMED_FLAGS = {
    "image-gc-high-threshold": "imageGCHighThresholdPercent",
    "image-gc-low-threshold": "imageGCLowThresholdPercent",
}
OTHER_FLAGS = ("config", "config-dir", "enforce-node-allocatable", *BOOLEAN_FLAGS, *RENAMED_FLAGS)
"""Flags that evictd reads although their names do not start with `eviction`."""
WRAPPER = re.compile(r"--kubelet-arg(=|$)")
"""The K3s and RKE2 option whose value is one kubelet flag."""
COMMAND_PREFIX = re.compile(r"(\w+|--kubelet-extra-args)=")
"""The prefix of a word that holds a whole command line."""
ELEMENT_SEPARATOR = re.compile(r",(?!(?:[^()]|\([^()]*\))*\))")
"""Matches a comma between list elements, but not one inside `max(5%,100Mi)`."""
SEPARATORS = {
    "evictionHard": "<",
    "evictionSoft": "<",
    "evictionSoftGracePeriod": "=",
    "evictionMinimumReclaim": "=",
}
"""For each signal map, the character between signal and value in kubelet flag syntax."""


def is_relevant_flag(name: str) -> bool:
    """Whether a flag affects eviction. Misspelt eviction flags count, so that they are reported."""
    name = _normalize_name(name)
    return name.lower().startswith("eviction") or name in OTHER_FLAGS


def parse_command(words: Iterable[Text]) -> tuple[list[Entry], list[Text]]:
    """Return the relevant flags of a command line or argument list, and the remaining words."""
    flags: list[Entry] = []
    others = []
    queue = deque(words)
    while queue:
        word = queue.popleft()
        if wrapper := WRAPPER.match(word.value):
            word = word[wrapper.end() :]
        if nested := _split_nested_command(word):
            queue.extendleft(reversed(nested))
            continue
        name, equals, _ = word.value.partition("=")
        if not (is_relevant_flag(name) and (equals or name.startswith("--"))):
            others.append(word)
            continue
        location = word.location.shifted(len(name) - len(name.lstrip("-")))
        value = word[len(name) + 1 :].to_scalar(location)
        if not equals:
            value = _take_value(name, location, queue)
        flags.append((Scalar(location=location, text=name, plain=True), value))
    return flags, others


def _split_nested_command(word: Text) -> list[Text]:
    """Split a word that holds further flags, such as the argument of `sh -c`. Empty otherwise."""
    if not re.search(r"[\s=][\"']?--\w|^--[\w-]+\s", word.value):
        return []
    prefix = COMMAND_PREFIX.match(word.value)
    words = split_words(word[prefix.end() :] if prefix else word)
    return [] if words == [word] else words


def _take_value(name: str, location: SourceLocation, queue: deque[Text]) -> Scalar:
    """Return the value of a flag that is written without `=`."""
    if _normalize_name(name) in BOOLEAN_FLAGS:
        return Scalar(location=location, text="true", plain=True)
    if queue and not queue[0].value.startswith("--"):
        return queue.popleft().to_scalar(location)
    return Scalar(
        location=location, text="", plain=False, error=f"has no value; write {name}=VALUE"
    )


def convert_flags(flags: Iterable[Entry]) -> list[Entry]:
    """Convert flags to configuration entries.

    As in the kubelet, repeating a map or list flag adds to it; otherwise the last value wins.
    """
    uses: dict[str, tuple[Scalar, list[Node]]] = {}
    for key, value in flags:
        flag = _normalize_name(key.text)
        first, *rest = flag.split("-")
        name = RENAMED_FLAGS.get(flag) or first + "".join(word.capitalize() for word in rest)
        uses.setdefault(name, (replace(key, text=name), []))[1].extend(as_sequence(value))
    entries = []
    for name, (key, values) in uses.items():
        is_collection = name in SEPARATORS or name == "enforceNodeAllocatable" or not values
        value = Items(location=key.location, items=tuple(values)) if is_collection else values[-1]
        entries.append((key, expand_value(name, value)))
    return entries


def expand_value(name: str, node: Node) -> Node:
    """Parse a kubelet flag's comma-separated value into a YAML mapping or list node.

    kops also uses this syntax in its YAML files.
    """
    if name != "enforceNodeAllocatable":
        return signal_map(name, node)
    items: list[Node] = []
    for part in as_sequence(node):
        if not isinstance(part, Scalar) or part.is_null or part.error:
            return node
        items += [replace(part, text=text.strip()) for text in part.text.split(",") if text]
    return Items(location=node.location, items=tuple(items))


def as_sequence(value: Node) -> tuple[Node, ...]:
    """Return the items of a list, or any other node as the only item."""
    return value.items if isinstance(value, Items) else (value,)


def _normalize_name(name: str) -> str:
    return name.lstrip("-").replace("_", "-")


def signal_map(name: str, node: Node) -> Node:
    """Parse a per-signal setting such as `memory.available<1Gi` into a YAML mapping node.

    Other settings, and values that are not in kubelet flag syntax, are returned unchanged.
    """
    if name not in SEPARATORS:
        return node
    parts = as_sequence(node)
    texts = [part for part in parts if isinstance(part, Scalar) and not part.is_null]
    if (unusable := next((text for text in texts if text.error), None)) is not None:
        return unusable
    if len(texts) != len(parts):
        return node
    last = {
        key.text: (key, value) for text in texts for key, value in _split_signal_pairs(text, name)
    }
    return Mapping(location=node.location, entries=tuple(last.values()))


def _split_signal_pairs(scalar: Scalar, name: str) -> Iterator[tuple[Scalar, Node]]:
    """Split a flag value into (signal, value) pairs at each element's first separator."""
    start = scalar.location.shifted(0 if scalar.plain else 1)
    offset = 0
    for element in ELEMENT_SEPARATOR.split(scalar.text):
        signal, _, value = element.partition(SEPARATORS[name])
        if element.strip():
            yield (
                _make_trimmed_scalar(start, offset, signal),
                _make_trimmed_scalar(start, offset + len(signal) + 1, value),
            )
        offset += len(element) + 1


def _make_trimmed_scalar(start: SourceLocation, offset: int, text: str) -> Scalar:
    blanks = len(text) - len(text.lstrip())
    return Scalar(
        location=start.shifted(offset + blanks), text=text.strip(), plain=bool(text.strip())
    )
