"""Configuration errors and warnings, with their source locations."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from evictd.core.errors import InputError
from evictd.core.text.redaction import redact, redact_quoted_urls

KeyPath = tuple[str | int, ...]
"""Keys and indices from the top of the configuration down to one value."""

Note = tuple[KeyPath, str]
"""A key path and an error or warning message about its value."""


@dataclass(frozen=True, kw_only=True)
class SourceLocation:
    """The origin of a setting: a position in a file, an environment variable or a flag."""

    source: str
    line: int | None = None
    column: int | None = None

    def __str__(self) -> str:
        if self.line is None:
            return self.source
        return f"{self.source}:{self.line}:{self.column}"

    def shifted(self, characters: int) -> SourceLocation:
        """Return the location that is `characters` columns further to the right."""
        if self.column is None:
            return self
        return replace(self, column=self.column + characters)


@dataclass(frozen=True, kw_only=True)
class ConfigProblem:
    """A configuration error or warning: its source location, key path and message."""

    location: SourceLocation
    path: KeyPath
    text: str

    def __str__(self) -> str:
        where = path_text(self.path)
        message = f"{where}: {self.text}" if where else self.text
        if self.path[:1] == ("notifications",):
            message = redact_quoted_urls(message)  # Any part of a misplaced URL can be a token.
        return f"{self.location}: {redact(message)}"


class ConfigurationError(InputError):
    """An invalid configuration. It carries all errors, one per message line, and any warnings."""

    def __init__(
        self, problems: Sequence[ConfigProblem], warnings: Sequence[ConfigProblem] = ()
    ) -> None:
        super().__init__("\n".join(str(problem) for problem in problems))
        self.problems = tuple(problems)
        self.warnings = tuple(warnings)


def validate_entry_names(key: str, names: Sequence[str], entries_max: int) -> Iterator[Note]:
    """Check that a list has at most `entries_max` entries and no duplicate names."""
    if len(names) > entries_max:
        yield (key,), f"must not have more than {entries_max} entries"
    first: dict[str, int] = {}
    for index, name in enumerate(names):
        if (known := first.setdefault(name, index)) != index:
            yield (key, index, "name"), f"the name {name!r} is already used by {key}[{known}]"


def drop_follow_on_problems(
    findings: Iterable[ConfigProblem], parse_errors: Iterable[ConfigProblem]
) -> list[ConfigProblem]:
    """Drop findings about values that failed to parse, and about the sections containing them.

    For example, a section whose only key is misspelt should not also be reported as empty.
    """
    paths = {problem.path for problem in parse_errors}
    paths |= {path[:-1] for path in paths}
    return [finding for finding in findings if finding.path not in paths]


def sort_problems(problems: Iterable[ConfigProblem]) -> list[ConfigProblem]:
    """Deduplicate problems and sort them by file position. Those without one come last."""
    unique = {str(problem): problem for problem in problems}
    return sorted(
        unique.values(),
        key=lambda problem: (
            problem.location.line is None,
            problem.location.line or 0,
            problem.location.column or 0,
        ),
    )


def nearest_location(
    locations: Mapping[KeyPath, SourceLocation], path: KeyPath
) -> SourceLocation | None:
    """Return the source location of a value or of its nearest ancestor, if there is one."""
    candidates = (locations.get(path[:length]) for length in range(len(path), -1, -1))
    return next((location for location in candidates if location is not None), None)


def path_text(path: KeyPath) -> str:
    """Format a key path, such as `nodes[0].evictionHard`.

    Names with special characters are quoted.
    """
    text = ""
    for step in path:
        if isinstance(step, int):
            text += f"[{step}]"
        elif any(character in step for character in "/*?[ "):
            text += f'["{step}"]'
        else:
            text += f".{step}" if text else step
    return text
