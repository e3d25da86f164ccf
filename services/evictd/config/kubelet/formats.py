"""Convert a kubelet's settings to evictd's format, preserving source locations.

This module recognizes kubelet files, follows their references to other files, and combines the
settings in the kubelet's order: the configuration file, its drop-in directory, then flags.
`sections` finds the settings within one file.

An *installer* is a tool that sets up a kubelet, such as kubeadm or K3s. With `bare`, a document
without a known section is read as a KubeletConfiguration itself.
"""

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

from evictd.config.entry_merging import find_value, override, patch, without
from evictd.config.errors import ConfigProblem, ConfigurationError, SourceLocation
from evictd.config.kubelet import k3s
from evictd.config.kubelet.flags import Entry
from evictd.config.kubelet.sections import Sections, is_flag_mapping, is_yaml
from evictd.config.kubelet.unit_files import COMMENT_LINE, CONTINUATION, Text
from evictd.config.managed_clusters import is_user_data, merge_node_configs
from evictd.config.parser import (
    Mapping,
    Node,
    Scalar,
    check_size,
    is_blank,
    parse_document,
    parse_documents,
    read_file,
)
from evictd.config.referenced_files import ReferencedFiles
from evictd.core.errors import InputError
from evictd.core.signals.names import MEMORY_AVAILABLE

FILES_MAX = 64
"""Bounds the number of referenced files, which also ends circular references."""
INSTALLER_KEYS = (
    "kind",
    "spec",
    "machine",
    "kubeletconfig",
    "kubeletConfig",
    "kubelet-arg",
    "kubelet-arg+",
    "kubeletArguments",
)
"""Top-level keys that tell an installer's document from evictd's own configuration."""
COMMAND_LINE = re.compile(r"^\s*[\w-]+=|(^|[\s=\"'])--\w")
HARD, MERGE_DEFAULTS = "evictionHard", "mergeDefaultEvictionSettings"


@dataclass(frozen=True, kw_only=True)
class NormalizedTree:
    """A configuration tree in evictd's format, and the problems found while converting it."""

    root: Node
    is_kubelet: bool = False
    hard_defaults: dict[str, str] | None = None
    """The default hard thresholds, if the installer has its own."""
    errors: tuple[ConfigProblem, ...] = ()
    warnings: tuple[ConfigProblem, ...] = ()


def normalize_text(
    text: str, source: str, *, kubelet: bool = False, files: ReferencedFiles | None = None
) -> NormalizedTree:
    """Parse a file in any supported format. `kubelet` forces it to be read as a kubelet's."""
    check_size(text, source)
    resolver = _Resolver(files=files or ReferencedFiles())
    if kubelet or is_user_data(text) or _is_flag_file(text):
        return resolver.normalize(resolver.parse(text, source), source)
    documents = parse_documents("" if is_blank(text) else text, source)
    return _normalize_documents(documents, resolver, kubelet=False) or NormalizedTree(
        root=documents[0] if len(documents) == 1 else parse_document(text, source)
    )


def normalize_tree(root: Node, *, kubelet: bool = False) -> NormalizedTree:
    """Convert a parsed kubelet document to evictd's format, and leave other trees unchanged."""
    return _normalize_documents([root], _Resolver(), kubelet=kubelet) or NormalizedTree(root=root)


def _normalize_documents(
    documents: Sequence[Node], resolver: _Resolver, *, kubelet: bool
) -> NormalizedTree | None:
    if not (kubelet or any(_is_installer_document(root) for root in documents)):
        return None
    sections = resolver.search(documents, bare=kubelet)
    if not (sections.fields or sections.flags):
        return None
    return resolver.normalize(sections, documents[0].location.source)


def _is_installer_document(root: Node) -> bool:
    return is_flag_mapping(root) or (
        isinstance(root, Mapping) and any(root.get(key) for key in INSTALLER_KEYS)
    )


def _is_flag_file(text: str) -> bool:
    """Whether a file sets eviction flags and has only command lines and assignments."""
    content = CONTINUATION.sub(" ", COMMENT_LINE.sub("", text))
    return (
        "eviction-" in content
        and (not is_yaml(text) or "--eviction-" in content)
        and all(COMMAND_LINE.search(line) for line in content.splitlines() if line.strip())
    )


@dataclass
class _Resolver:
    """Reads a kubelet file and the files that it references."""

    errors: list[ConfigProblem] = field(default_factory=list)
    warnings: list[ConfigProblem] = field(default_factory=list)
    unreadable: list[ConfigProblem] = field(default_factory=list)
    files: ReferencedFiles = field(default_factory=ReferencedFiles)
    file_count: int = 0

    def parse(self, text: str, source: str) -> Sections:
        check_size(text, source)
        sections = Sections(self._read_environment)
        if is_user_data(text):
            sections.is_format_unknown = True
            sections.add_user_data(text, source)
            return sections
        if is_yaml(text):
            return self.search(parse_documents(text, source), bare=True)
        location = SourceLocation(source=source, line=1, column=1)
        sections.add_commands(Text.at(text, location))
        if not any(COMMAND_LINE.search(line) for line in text.splitlines()):
            message = "expected YAML, JSON, kubelet flags, a unit file or an environment file"
            self.errors.append(ConfigProblem(location=location, path=(), text=message))
        return sections

    def search(self, documents: Sequence[Node], *, bare: bool) -> Sections:
        sections = Sections(self._read_environment)
        documents = merge_node_configs(documents)
        # Among several documents, the others configure different components, such as kube-proxy.
        is_alone = sum(isinstance(root, Mapping) for root in documents) == 1
        for root in documents:
            sections.add_document(root, bare=bare and is_alone)
        return sections

    def normalize(self, sections: Sections, source: str) -> NormalizedTree:
        location = SourceLocation(source=source, line=1, column=1)
        sections.is_k3s |= bool(k3s.PATH.search(source))
        root = Mapping(
            location=location, entries=tuple(k3s.drop_unused_defaults(self._combine(sections)))
        )
        # Default thresholds must not stand in for those of a file that could not be read.
        has_own = (hard := root.get(HARD)) is not None and hard.location.source != k3s.SOURCE
        (self.warnings if has_own else self.errors).extend(self.unreadable)
        if sections.is_k3s and not (
            self.errors or k3s.has_threshold(root.entries, MEMORY_AVAILABLE)
        ):
            self.warnings.append(
                ConfigProblem(location=location, path=(), text=k3s.NO_MEMORY_THRESHOLD)
            )
        if (sections.flags or sections.is_format_unknown) and not (root.entries or self.errors):
            text = "has no eviction settings, so the upstream kubelet's defaults apply"
            self.warnings.append(ConfigProblem(location=location, path=(), text=text))
        return NormalizedTree(
            root=root,
            is_kubelet=True,
            hard_defaults=k3s.HARD_DEFAULTS if sections.is_k3s else None,
            errors=tuple(self.errors),
            warnings=tuple(self.warnings),
        )

    def _combine(self, sections: Sections) -> list[Entry]:
        self.errors += sections.problems()
        # The first nonempty section stands for all, since `problems` reports any that differ.
        entries: list[Entry] = next(filter(None, sections.fields), [])
        flags: list[Entry] = next(filter(None, sections.flags), [])
        file, directory = (self._find_reference(flags, name) for name in ("config", "configDir"))
        if sections.is_k3s:  # It passes its defaults and the configuration file as drop-ins.
            own = (
                entries
                if file is None
                else override(entries, self._load(_resolve_path(file), file))
            )
            entries = patch(k3s.read_defaults(), without(own, MERGE_DEFAULTS))
        elif file is not None:
            entries = override(entries, self._load(_resolve_path(file), file))
        if directory is not None:
            # Drop-ins patch a configuration file that has already received the default thresholds.
            has_defaults = file is not None and find_value(entries, HARD) is None
            for path in self._list_drop_ins(directory):
                entries = patch(entries, without(self._load(path, directory), MERGE_DEFAULTS))
            if has_defaults:
                key, value = (
                    Scalar(location=directory.location, text=text, plain=True)
                    for text in (MERGE_DEFAULTS, "true")
                )
                entries = override(entries, [(key, value)])
        if find_value(flags, HARD) is not None:
            # The flag replaces the whole map, including defaults that were merged into it.
            entries = without(entries, MERGE_DEFAULTS)
        return override(entries, without(flags, "config", "configDir"))

    def _find_reference(self, flags: Sequence[Entry], name: str) -> Scalar | None:
        node = find_value(flags, name)
        if isinstance(node, Scalar) and node.error is None:
            return node if node.text else None
        if node is not None:
            self.errors.append(
                ConfigProblem(location=node.location, path=(name,), text="expected a path")
            )
        return None

    def _load(self, path: Path, reference: Scalar) -> list[Entry]:
        return self._combine(self.parse(self._read(path, reference), str(path)))

    def _list_drop_ins(self, reference: Scalar) -> list[Path]:
        directory = _resolve_path(reference)
        if os.path.isdir(directory) and os.access(directory, os.R_OK | os.X_OK):  # noqa: PTH112 - never raises
            return sorted(islice(directory.rglob("*.conf"), FILES_MAX + 1))
        saved = sorted(Path(name) for name in self.files.substitutes if name.endswith(".conf"))
        if inside := [path for path in saved if path.is_relative_to(directory.absolute())]:
            return inside
        self.unreadable.append(_describe_unreadable(reference, f"{directory}: cannot be listed"))
        return []

    def _read_environment(self, reference: Scalar, optional: bool) -> Text:
        path = _resolve_path(reference)
        text = self._read(path, reference, optional=optional)
        return Text.at(text, SourceLocation(source=str(path)))

    def _read(self, path: Path, reference: Scalar, *, optional: bool = False) -> str:
        """Return the text of a referenced file, or record a problem and return no text."""
        self.file_count += 1
        if self.file_count > FILES_MAX:
            text = f"more than {FILES_MAX} files are referenced; does a file refer to itself?"
            raise ConfigurationError(
                [ConfigProblem(location=reference.location, path=(), text=text)]
            )
        try:
            if self.files.has_substitute(path) or path.is_file():
                return self.files.read(path, read_file)
        except (InputError, OSError) as error:
            self.unreadable.append(_describe_unreadable(reference, str(error)))
        else:
            problem = _describe_unreadable(reference, f"{path}: no such file")
            (self.warnings if optional else self.unreadable).append(problem)
        return ""


def _describe_unreadable(reference: Scalar, reason: str) -> ConfigProblem:
    text = f"{reason}; it may hold eviction settings, so run this on the node or correct the path"
    return ConfigProblem(location=reference.location, path=(), text=text)


def _resolve_path(reference: Scalar) -> Path:
    """Resolve a path against the directory of the file that names it."""
    return Path(reference.location.source).parent / reference.text
