"""Load a configuration: parse the file, apply environment and flags, and validate the result.

Each source is parsed into a tree of YAML nodes, a *layer*. Flags override the environment, which
overrides the file. A kubelet's file is first *normalized* to evictd's format.
"""

from collections import abc
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from evictd.config.connections import resolve_tls_paths
from evictd.config.demo_settings import migrate_shipped_entry, with_stack_defaults
from evictd.config.entry_merging import without
from evictd.config.errors import (
    ConfigProblem,
    ConfigurationError,
    KeyPath,
    SourceLocation,
    drop_follow_on_problems,
    sort_problems,
)
from evictd.config.kubelet import k3s
from evictd.config.kubelet.flags import SEPARATORS, signal_map
from evictd.config.kubelet.formats import NormalizedTree, normalize_text, normalize_tree
from evictd.config.kubernetes import with_kubernetes_defaults
from evictd.config.overrides import parse_environment, parse_flags, select_variables
from evictd.config.parser import Items, Mapping, Node, Scalar, TreeReader, parse_document, read_file
from evictd.config.referenced_files import ReferencedFiles
from evictd.config.validation import settings
from evictd.core.type_info import type_info
from evictd_schemas.configuration import Configuration

NO_OVERRIDES: abc.Mapping[str, str] = {}


@dataclass(frozen=True, kw_only=True)
class Loaded:
    """A validated configuration, the source location of each value, and any warnings."""

    configuration: Configuration
    locations: abc.Mapping[KeyPath, SourceLocation]
    warnings: tuple[ConfigProblem, ...] = ()


def load(
    file: Path | None,
    *,
    text: str | None = None,
    variables: abc.Mapping[str, str] = NO_OVERRIDES,
    flags: abc.Mapping[str, str | None] = NO_OVERRIDES,
    kubelet: bool = False,
    files: ReferencedFiles | None = None,
) -> Loaded:
    """Load a configuration file, if any, and override it with environment variables and flags.

    `text` is the file's content, if it has already been read. `kubelet` forces it to be read as a
    kubelet configuration. Raises `ConfigurationError` with all problems, or `InputError` if the
    file cannot be read.
    """
    if text is None:
        text = "" if file is None else read_file(file)
    source = str(file or "defaults")
    loaded = load_text(text, source, variables=variables, flags=flags, kubelet=kubelet, files=files)
    directory = Path() if file is None else file.absolute().parent
    return replace(loaded, configuration=resolve_tls_paths(loaded.configuration, directory))


def load_text(
    text: str,
    source: str,
    *,
    variables: abc.Mapping[str, str] = NO_OVERRIDES,
    flags: abc.Mapping[str, str | None] = NO_OVERRIDES,
    kubelet: bool = False,
    files: ReferencedFiles | None = None,
) -> Loaded:
    """Load a configuration from a string. `source` is the file name shown in errors."""
    files = files or ReferencedFiles()
    normalized = normalize_text(text, source, kubelet=kubelet, files=files)
    return _load_normalized(normalized, variables, flags, files)


def load_valid_sections(
    text: str,
    error: ConfigurationError,
    variables: abc.Mapping[str, str],
    flags: abc.Mapping[str, str | None],
) -> Loaded:
    """Load an invalid file without the top-level keys that `error` names.

    Raises `ConfigurationError` if the rest is not valid either.
    """
    root = parse_document(text, "the configuration file")
    if not isinstance(root, Mapping):
        raise error
    invalid = {problem.path[0] for problem in error.problems if problem.path}
    entries = tuple(entry for entry in root.entries if entry[0].text not in invalid)
    return load_tree(Mapping(location=root.location, entries=entries), variables, flags)


def load_one_key(key: str, text: str, variables: abc.Mapping[str, str]) -> Configuration:
    """Load one top-level key despite errors in others. Text that is not YAML counts as empty."""
    root = Mapping(location=SourceLocation(source="the configuration file"), entries=())
    with suppress(ConfigurationError):
        if key in text and isinstance(
            parsed := parse_document(text, root.location.source), Mapping
        ):
            root = replace(
                root, entries=tuple(item for item in parsed.entries if item[0].text == key)
            )
    return load_tree(root, select_variables(variables, key)).configuration


def load_kubelet_thresholds(text: str, source: str) -> Loaded:
    """Load a kubelet's configuration in order to predict when and what that kubelet evicts.

    Kubelets accept a negative maximum pod grace period, which evictd rejects. It does not affect
    the prediction, so it is replaced with a value that causes no warning.
    """
    root = normalize_text(text, source, kubelet=True).root
    maximum = root.get("evictionMaxPodGracePeriod") if isinstance(root, Mapping) else None
    is_negative = isinstance(maximum, Scalar) and maximum.text.startswith("-")

    variables = {"EVICTD_EVICTIONMAXPODGRACEPERIOD": "30"} if is_negative else NO_OVERRIDES
    return load_text(text, source, variables=variables, kubelet=True)


def load_tree(
    tree: Node,
    variables: abc.Mapping[str, str] = NO_OVERRIDES,
    flags: abc.Mapping[str, str | None] = NO_OVERRIDES,
    *,
    kubelet: bool = False,
) -> Loaded:
    """Load a configuration from a parsed YAML tree, such as a section of another file."""
    return _load_normalized(
        normalize_tree(tree, kubelet=kubelet), variables, flags, ReferencedFiles()
    )


def _load_normalized(
    normalized: NormalizedTree,
    variables: abc.Mapping[str, str],
    flags: abc.Mapping[str, str | None],
    files: ReferencedFiles,
) -> Loaded:
    base = _build_file_layer(normalized)
    if isinstance(base, Mapping) and isinstance(base.get("bridge"), Mapping):
        # Compose sets this variable to pass the host's name. A bridge's login is valid only for the
        # `node` in the file, so the variable must not override that.
        variables = {name: text for name, text in variables.items() if name != "EVICTD_NODE_FILE"}
    if isinstance(base, Mapping):
        base = replace(base, entries=tuple(without(base.entries, *files.omitted)))
    from_environment, variable_warnings = parse_environment(variables, files)
    root = merge_layers(merge_layers(base, from_environment), parse_flags(flags))
    reader = TreeReader(problems=list(normalized.errors))
    values = reader.read(root, type_info(Configuration), ())
    if values is msgspec.UNSET:
        raise ConfigurationError(sort_problems(reader.problems))
    configuration = migrate_shipped_entry(msgspec.convert(values, Configuration))
    configuration = with_kubernetes_defaults(configuration)
    findings = settings.validate_configuration(
        configuration,
        reader.locations,
        kubelet=normalized.is_kubelet,
        hard_defaults=normalized.hard_defaults,
    )
    errors = sort_problems(
        [*reader.problems, *drop_follow_on_problems(findings.errors, reader.problems)]
    )
    notes = drop_follow_on_problems([*reader.warnings, *findings.warnings], reader.problems)
    warnings = sort_problems(
        [
            *normalized.warnings,
            *variable_warnings,
            *override_warnings(base, from_environment),
            *(note for note in notes if note not in errors and note.location.source != k3s.SOURCE),
        ]
    )
    if errors:
        raise ConfigurationError(errors, warnings)
    configuration = with_stack_defaults(configuration, variables)
    return Loaded(configuration=configuration, locations=reader.locations, warnings=tuple(warnings))


def _build_file_layer(normalized: NormalizedTree) -> Node:
    """Prepare a configuration file's YAML tree for merging with environment variables and flags.

    Parses values such as `memory.available<1Gi`, and sets `profile: kubelet` for a kubelet file.
    """
    root = normalized.root
    if not isinstance(root, Mapping):
        return root
    entries = [(key, signal_map(key.text, value)) for key, value in root.entries]
    if normalized.is_kubelet:
        location = SourceLocation(source="kubelet file format")
        key, value = (
            Scalar(location=location, text=text, plain=True) for text in ("profile", "kubelet")
        )
        entries.append((key, value))
    return Mapping(location=root.location, entries=tuple(entries))


def merge_layers(lower: Node, upper: Node) -> Node:
    """Merge two configuration trees by key, with `upper` overriding `lower`.

    Scalars and lists are replaced whole, and so are per-signal maps such as `evictionHard`, as with
    the kubelet's flags. New keys come first, since the first matching `workloads` pattern wins.
    """
    if not isinstance(lower, Mapping) or not isinstance(upper, Mapping):
        return lower
    # Each key is consumed once, so that duplicates survive and the reader reports them.
    added = list(upper.entries)
    merged = []
    for key, value in lower.entries:
        entry = next((entry for entry in added if entry[0].text == key.text), None)
        if entry is None:
            merged.append((key, value))
            continue
        added.remove(entry)
        is_section = isinstance(value, Mapping) and isinstance(entry[1], Mapping)
        is_merged = is_section and key.text not in SEPARATORS
        merged.append((key, merge_layers(value, entry[1])) if is_merged else entry)
    return Mapping(location=lower.location, entries=(*added, *merged))


def override_warnings(lower: Node, upper: Node, path: KeyPath = ()) -> Iterator[ConfigProblem]:
    """Warn when an environment variable discards a file's signal, `sources` value or URLs.

    This is easy to miss: the Compose files set `sources` paths without the operator doing so.
    """
    match lower, upper:
        case Mapping(entries=entries), Mapping() as section:
            for key, value in entries:
                if (other := section.get(key.text)) is not None:
                    yield from override_warnings(value, other, (*path, key.text))
                elif len(path) == 1 and path[0] in SEPARATORS:
                    text = f"is ignored because {upper.location} replaces all of {path[0]}"
                    yield ConfigProblem(location=key.location, path=(*path, key.text), text=text)
        case Items(items=items), Items() if items and path == ("notifications", "urls"):
            text = f"is ignored because {upper.location} also sets it; keep all URLs in one place"
            yield ConfigProblem(location=lower.location, path=path, text=text)
        case Scalar(text=old), Scalar(text=new) if path[:1] == ("sources",) and old != new:
            text = f"is ignored because {upper.location} sets it to {new}"
            yield ConfigProblem(location=lower.location, path=path, text=text)
