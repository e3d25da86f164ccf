"""Find the kubelet's settings in the files that Kubernetes installers write.

A section holds either KubeletConfiguration fields or flags. Sections are recognized by their keys
at any depth, because tools such as Cluster API and Rancher wrap other installers' formats. Text
outside them that looks like an eviction setting is an error.

Such text is tracked as *unread*. A `path` has the keys from the top of the document, with an empty
string for a list item or an embedded document.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from evictd.config.errors import ConfigProblem, ConfigurationError, SourceLocation
from evictd.config.kubelet import k3s
from evictd.config.kubelet.flags import (
    Entry,
    as_sequence,
    convert_flags,
    expand_value,
    is_relevant_flag,
    parse_command,
)
from evictd.config.kubelet.unit_files import COMMENT_LINE, CommandReader, Text
from evictd.config.managed_clusters import (
    FIELDS_PATH,
    FLAGS_PATH,
    NODEADM_MEDIA_TYPE,
    convert_gke_fields,
    is_user_data,
    merge_node_configs,
    split_user_data,
)
from evictd.config.parser import (
    CONFIGURATION_KEYS,
    DEPTH_MAX,
    EXTENSION_PREFIX,
    Items,
    Mapping,
    Node,
    Scalar,
    parse_documents,
    signal_names,
)

FIELD_SECTIONS = (
    ("kubeletconfig",),  # The kubelet's /configz endpoint
    ("kubeletConfig",),  # OpenShift and GKE
    ("kubelet",),  # kops
    ("masterKubelet",),
    ("controlPlaneKubelet",),
    ("kubelet", "extraConfig"),  # Talos
    FIELDS_PATH,  # nodeadm
)
FLAG_SECTIONS = (
    ("kubelet-arg",),  # K3s and RKE2
    ("kubelet-arg+",),
    ("kubeletArguments",),  # OpenShift 3
    ("kubeletExtraArgs",),  # kubeadm
    ("kubelet", "extraArgs"),  # Talos
    FLAGS_PATH,  # nodeadm
)
K3D_SECTION = ("k3s", "extraArgs")
SETTING = re.compile(
    r"eviction[-_]?(hard|soft|minimum|max[-_]?pod|pressure|settings)[\w-]*"
    r"|(memory|nodefs|imagefs|containerfs|pid)\.(available|inodesFree)",
    re.IGNORECASE,
)
"""Matches the name of an eviction setting or signal in any naming convention."""
YAML_START = re.compile(r"""\s*(---|-\s|[{%]|\[(?![\w.-]+\])|[^\s=]+[ \t]*:(\s|$))""")
SINGLE_FLAG = re.compile(r"(--)?eviction-[a-z-]+=")
SCRIPT_MEDIA_TYPE = "text/x-shellscript"
UNREAD = (
    "looks like an eviction setting but is not in a supported location; check the spelling, "
    "indentation and quoting, or move it to a KubeletConfiguration"
)


def is_yaml(text: str) -> bool:
    """Whether a file starts like YAML or JSON, as opposed to a unit file or a command line."""
    content = COMMENT_LINE.sub("", text)
    return not content.strip() or YAML_START.match(content) is not None


@dataclass
class Sections:
    """Collects the blocks of KubeletConfiguration fields and kubelet flags found in one file."""

    read_environment: Callable[[Scalar, bool], Text]
    fields: list[list[Entry]] = field(default_factory=list)
    flags: list[list[Entry]] = field(default_factory=list)
    is_format_unknown: bool = False
    is_k3s: bool = False
    _unread: dict[SourceLocation, str] = field(default_factory=dict)
    _read: set[SourceLocation] = field(default_factory=set)
    """Locations inside sections. A YAML anchor elsewhere shares them and is not an error."""

    def add_commands(self, text: Text) -> None:
        """Collect kubelet eviction flags from a systemd unit, environment file or script."""
        reader = CommandReader(self.read_environment)
        flags = []
        for words in reader.read(text):
            # A flag on a line of its own may have unquoted spaces in its value.
            is_single = bool(words and SINGLE_FLAG.match(words[0].value)) and not any(
                word.value.startswith(("-", "eviction")) for word in words[1:]
            )
            flags += self._parse_words([Text.join(words)] if is_single else words)
        self._note_unread(reader.unused)
        self.flags.append(convert_flags(flags))

    def add_document(self, root: Node, *, bare: bool) -> None:
        """Collect the kubelet settings found anywhere in a YAML document.

        If `bare` is set and no known section is found, read the whole document as a
        KubeletConfiguration.
        """
        count = len(self.fields) + len(self.flags)
        if is_flag_mapping(root):
            self.flags.append(convert_flags(self._parse_arguments(root, ())))
            return
        self._search(root, ())
        if bare and isinstance(root, Mapping) and count == len(self.fields) + len(self.flags):
            self.is_format_unknown = True
            self._add_fields(root)

    def add_user_data(self, text: str, source: str, path: tuple[str, ...] = ()) -> None:
        """Collect the kubelet settings from the NodeConfigs and scripts in a MIME document."""
        documents: list[Node] = []
        for media_type, content in split_user_data(text, source):
            if media_type == NODEADM_MEDIA_TYPE:
                documents += parse_documents(content, source)
            elif SETTING.search(content):
                script = Text.at(content, SourceLocation(source=source, line=1, column=1))
                if media_type == SCRIPT_MEDIA_TYPE:
                    self.add_commands(script)
                else:
                    self._note_unread([script])
        for document in merge_node_configs(documents):
            self._search(document, (*path, ""))

    def problems(self) -> Iterator[ConfigProblem]:
        """Yield errors for misplaced eviction settings and for conflicting sections."""
        for location, name in self._unread.items():
            if location not in self._read:
                yield ConfigProblem(location=location, path=(name,), text=UNREAD)
        for sections in (self.fields, self.flags):
            used = [
                Mapping(location=item[0][0].location, entries=tuple(item))
                for item in sections
                if item
            ]
            for other in used[1:]:
                if _content(other) != _content(used[0]):
                    text = (
                        f"these kubelet settings differ from those at {used[0].location}; "
                        "keep only the section that applies to this node"
                    )
                    yield ConfigProblem(location=other.location, path=(), text=text)

    def _search(self, node: Node, path: tuple[str, ...]) -> None:
        match node:
            case Mapping():
                self._search_mapping(node, path)
            case Items(items=items) if any(_is_eviction_flag(item) for item in items):
                self.flags.append(convert_flags(self._parse_arguments(node, path)))
            case Items(items=items):
                for item in items:
                    self._search(item, (*path, ""))
            case Scalar() if SETTING.search(node.text):
                self._search_string(node, path)

    def _search_mapping(self, node: Mapping, path: tuple[str, ...]) -> None:
        if path[-1:] == ("kubeletConfig",) and path[-2:-1] != ("spec",):  # OpenShift's is in spec
            node = convert_gke_fields(node)
        kind = node.get("kind")
        entries: Sequence[Entry] = node.entries
        if _ends_with(path, FIELD_SECTIONS) or (
            isinstance(kind, Scalar) and kind.text == "KubeletConfiguration"
        ):
            entries = self._add_fields(node)
        arguments = []
        for key, value in entries:
            self.is_k3s |= key.text.removesuffix("+") in k3s.KEYS
            self.is_k3s |= isinstance(value, Scalar) and value.text.startswith(k3s.K3D_API_GROUP)
            if _ends_with((*path, key.text), (K3D_SECTION,)):
                self._add_k3d_arguments(value)
            elif _ends_with((*path, key.text), FLAG_SECTIONS):
                arguments.append(self._parse_arguments(value, (*path, key.text)))
            elif SETTING.search(key.text):
                self._unread[key.location] = key.text
            # kubectl keeps an outdated copy of an object in its metadata.
            elif key.text != "metadata" and not key.text.startswith(EXTENSION_PREFIX):
                self._search(value, (*path, key.text))
        if arguments:
            self.flags.append(convert_flags(flag for part in arguments for flag in part))

    def _add_k3d_arguments(self, node: Node) -> None:
        """Read the arguments that have the same `nodeFilters` as one command line."""
        commands: dict[str, list[Text]] = {}
        for item in as_sequence(node):
            if isinstance(item, Mapping) and isinstance(argument := item.get("arg"), Scalar):
                filters = as_sequence(
                    item.get("nodeFilters") or Items(location=item.location, items=())
                )
                nodes = " ".join(sorted(str(_content(entry)) for entry in filters))
                commands.setdefault(nodes, []).append(_locate(argument))
            else:
                self._search(item, (*K3D_SECTION, ""))
        self.flags += (convert_flags(self._parse_words(words)) for words in commands.values())

    def _search_string(self, node: Scalar, path: tuple[str, ...]) -> None:
        """Find kubelet settings in a string that holds a command line or a file."""
        embedded = SourceLocation(source=f"{node.location}: embedded text")
        if is_user_data(node.text) and len(path) < DEPTH_MAX:
            self.add_user_data(node.text, embedded.source, path)
        elif is_yaml(node.text) and len(path) < DEPTH_MAX:
            try:
                documents = parse_documents(node.text, embedded.source)
            except ConfigurationError:
                self._note_unread([_locate(node)])
                return
            for document in merge_node_configs(documents):
                self._search(document, (*path, ""))
        elif "--" in node.text:
            self.add_commands(Text.at(node.text, embedded) if "\n" in node.text else _locate(node))
        else:
            self._note_unread([_locate(node)])

    def _add_fields(self, node: Mapping) -> list[Entry]:
        """Collect a KubeletConfiguration's eviction settings, and return its remaining entries."""
        entries, others = [], []
        for key, value in node.entries:
            name = key.text
            is_known = name in CONFIGURATION_KEYS or name in signal_names()
            if is_known or name.lower().startswith("eviction"):
                entries.append((key, expand_value(name, value)))
                self._read.update((key.location, *_locations(value)))
            else:
                others.append((key, value))
        self.fields.append(entries)
        return others

    def _parse_arguments(self, node: Node, path: tuple[str, ...]) -> list[Entry]:
        """Parse flags given as strings, as a mapping, or as kubeadm's `name` and `value` pairs."""
        items = as_sequence(node)
        flags = self._parse_words(_locate(item) for item in items if isinstance(item, Scalar))
        for item in items:
            if isinstance(item, Items):
                self._search(item, path)
            elif isinstance(item, Mapping):
                name, value = item.get("name"), item.get("value")
                pairs = ((name, value),) if isinstance(name, Scalar) and value else item.entries
                flags += [pair for pair in pairs if is_relevant_flag(pair[0].text)]
                others = tuple(pair for pair in pairs if not is_relevant_flag(pair[0].text))
                self._search(Mapping(location=item.location, entries=others), path)
        self._read.update(key.location for key, _ in flags)
        return flags

    def _parse_words(self, words: Iterable[Text]) -> list[Entry]:
        words = list(words)
        self.is_k3s |= bool(k3s.COMMAND.search(" ".join(word.value for word in words)))
        flags, others = parse_command(words)
        self._note_unread(others)
        return flags

    def _note_unread(self, texts: Iterable[Text]) -> None:
        for text in texts:
            if match := SETTING.search(text.value):
                self._unread[text.group(match).location] = match[0]


def is_flag_mapping(root: Node) -> bool:
    """Whether a document consists of eviction flags written as YAML keys."""
    keys = [key.text for key, _ in root.entries] if isinstance(root, Mapping) else []
    return bool(keys) and all(key.startswith("eviction-") for key in keys)


def _is_eviction_flag(node: Node) -> bool:
    return isinstance(node, Scalar) and node.text.startswith(("--eviction-", "--kubelet-arg"))


def _ends_with(path: tuple[str, ...], suffixes: Iterable[tuple[str, ...]]) -> bool:
    return any(path[-len(suffix) :] == suffix for suffix in suffixes)


def _locate(node: Scalar) -> Text:
    return Text.at(node.text, node.location.shifted(0 if node.plain else 1))


def _locations(node: Node) -> Iterator[SourceLocation]:
    yield node.location
    if isinstance(node, Mapping):
        for key, value in node.entries:
            yield key.location
            yield from _locations(value)
    elif isinstance(node, Items):
        for item in node.items:
            yield from _locations(item)


def _content(node: Node) -> object:
    """Convert a YAML node to plain values without source locations, for comparison."""
    if isinstance(node, Mapping):
        return {key.text: _content(value) for key, value in node.entries}
    return [_content(item) for item in node.items] if isinstance(node, Items) else node.text
