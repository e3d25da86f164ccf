"""Split systemd units, environment files and shell commands into words with source locations.

Quotes, escapes, comments, line continuations and variables are resolved. Nothing is executed.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from evictd.config.errors import ConfigProblem, ConfigurationError, SourceLocation
from evictd.config.parser import FILE_BYTES_MAX, Scalar

UNIT = re.compile(
    r"^[ \t]*(\[Service\]|(ExecStart|Environment|EnvironmentFile)[ \t]*=)", re.MULTILINE
)
DIRECTIVE = re.compile(r"^[ \t]*(?:(\w+)[ \t]*=[ \t]*)?(.*)", re.MULTILINE)
COMMENT_LINE = re.compile(r"^[ \t]*[#;].*\n?", re.MULTILINE)
CONTINUATION = re.compile(r"\\[ \t\r]*(?:\n|\Z)")
QUOTED = re.compile(r"""'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)""", re.DOTALL)
TOKEN = re.compile(rf"\n|#[^\n]*|(?:{QUOTED.pattern}|\S)+", re.DOTALL)
ESCAPE = re.compile(r'\\(["\\$])')
ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)=")
VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)\})")


@dataclass(frozen=True)
class Text:
    """A string with the source, line and column of each character."""

    value: str = ""
    origins: tuple[tuple[str, int, int], ...] = ()

    @classmethod
    def at(cls, value: str, start: SourceLocation) -> Text:
        """Wrap a string that begins at `start`, recording each character's line and column."""
        origins = tuple(
            (start.source, (start.line or 1) + row, index + (1 if row else start.column or 1))
            for row, line in enumerate(value.split("\n"))
            for index in range(len(line) + 1)
        )
        return cls(value, origins[:-1])

    @classmethod
    def join(cls, parts: Iterable[Text]) -> Text:
        """Concatenate texts, enforcing the size limit because variables can multiply them."""
        values = []
        origins: list[tuple[str, int, int]] = []
        for part in parts:
            values.append(part.value)
            origins += part.origins
            _check_size(len(origins), part)
        return cls("".join(values), tuple(origins))

    def __getitem__(self, span: slice) -> Text:
        return Text(self.value[span], self.origins[span])

    @property
    def location(self) -> SourceLocation:
        """The location of the first character. The text must not be empty."""
        source, line, column = self.origins[0]
        return SourceLocation(source=source, line=line, column=column)

    def to_scalar(self, fallback: SourceLocation) -> Scalar:
        """Convert this text to a YAML scalar node.

        Empty text gets the source location `fallback`.
        """
        location = self.location if self.value else fallback
        return Scalar(location=location, text=self.value, plain=bool(self.value))

    def group(self, match: re.Match[str], index: int = 0) -> Text:
        """Return the substring that a regex group matched, with its source locations."""
        return self[match.start(index) : match.end(index)]

    def substitute(
        self, pattern: re.Pattern[str], replacement: Callable[[re.Match[str]], Text]
    ) -> Text:
        """Replace every regex match, like `re.sub`, keeping each character's source location."""
        parts, end = [], 0
        for match in pattern.finditer(self.value):
            parts += [self[end : match.start()], replacement(match)]
            end = match.end()
        return Text.join([*parts, self[end:]])


def split_words(text: Text) -> list[Text]:
    """Split at unquoted white space and remove one level of quoting."""
    return [*line for line in _split_lines(text)]


def _split_lines(text: Text) -> Iterator[list[Text]]:
    words: list[Text] = []
    for match in TOKEN.finditer(f"{text.value}\n"):
        if match[0] == "\n":
            if words:
                yield words
            words = []
        elif not match[0].startswith("#"):
            words.append(_unquote(text.group(match)))
    if words:
        yield words


def _unquote(word: Text) -> Text:
    def content(match: re.Match[str]) -> Text:
        inner = word.group(match, match.lastindex or 0)
        if match[0].startswith('"'):
            return inner.substitute(ESCAPE, lambda escape: inner.group(escape, 1))
        return inner

    return word.substitute(QUOTED, content)


def _check_size(characters: int, text: Text) -> None:
    if characters > FILE_BYTES_MAX:
        message = f"expands to more than {FILE_BYTES_MAX} characters; is this the right file?"
        raise ConfigurationError([ConfigProblem(location=text.location, path=(), text=message)])


@dataclass
class CommandReader:
    """Extracts the command lines from a systemd unit, environment file or shell script.

    `read_environment` returns the content of an `EnvironmentFile`, given its path and whether it is
    optional. `unused` collects the text that does not end up in a unit's `ExecStart`.
    """

    read_environment: Callable[[Scalar, bool], Text]
    unused: list[Text] = field(default_factory=list)
    _variables: dict[str, Text] = field(default_factory=dict)
    _unreferenced: dict[str, Text] = field(default_factory=dict)
    _expanded_characters: int = 0

    def read(self, text: Text) -> list[list[Text]]:
        """Split a systemd unit or script into command lines, each a list of words.

        Without an `ExecStart`, the command is defined in another file, so the value of each
        unreferenced variable is also returned as a command line.
        """
        if not UNIT.search(text.value):
            lines = self._read_script(text)
        elif lines := self._read_unit(text):
            self.unused += self._unreferenced.values()
            return lines
        return [*map(split_words, self._unreferenced.values()), *lines]

    def _read_unit(self, unit: Text) -> list[list[Text]]:
        bare = unit.substitute(COMMENT_LINE, lambda _: Text())
        text = bare.substitute(CONTINUATION, lambda match: Text(" ", bare.group(match).origins[:1]))
        text = text.substitute(re.compile("%(%)"), lambda match: text.group(match, 1))
        command: list[Text] = []
        files: list[Text] = []
        for match in DIRECTIVE.finditer(text.value):
            words = split_words(text.group(match, 2))
            if match[1] == "ExecStart":
                command = words
            elif match[1] == "EnvironmentFile":
                files = [*files, *words] if words else []
            elif match[1] == "Environment":
                if not words:
                    self._variables, self._unreferenced = {}, {}
                self.unused += [word for word in words if not self._assign(word)]
            elif match[1] not in ("Description", "Documentation"):
                self.unused += words
        # As in systemd, environment files override `Environment` regardless of their position.
        for file in files:
            optional = file.value.startswith("-")
            content = self.read_environment(
                file[int(optional) :].to_scalar(unit.location), optional
            )
            self.unused += [*line for line in self._read_script(content)]
        return [self._expand_words(command)] if command else []

    def _read_script(self, script: Text) -> list[list[Text]]:
        text = script.substitute(COMMENT_LINE, lambda _: Text())
        lines = []
        for line in _split_lines(text.substitute(CONTINUATION, lambda _: Text())):
            words = line[1:] if line[0].value == "export" else line
            if words and ASSIGNMENT.match(words[0].value):
                # In an environment file, an unquoted value extends to the end of the line.
                space = Text(" ", words[0].origins[:1])
                joined = Text.join(part for word in words for part in (space, word))
                self._assign(self._expand(joined[1:]))
            else:
                lines.append(self._expand_words(words))
        return lines

    def _assign(self, word: Text) -> bool:
        """Set a variable from `NAME=value`. Return False if the word is not an assignment."""
        if match := ASSIGNMENT.match(word.value):
            self._variables[match[1]] = self._unreferenced[match[1]] = word[match.end() :]
        return match is not None

    def _expand_words(self, words: Iterable[Text]) -> list[Text]:
        expanded = []
        for word in words:
            value = self._expand(word)
            expanded += split_words(value) if VARIABLE.fullmatch(word.value) else [value]
        return expanded

    def _expand(self, text: Text) -> Text:
        """Substitute `$NAME` and `${NAME}`.

        Unknown variables stay, so that validation rejects them.
        """

        def look_up(match: re.Match[str]) -> Text:
            name = match[1] or match[2]
            self._unreferenced.pop(name, None)
            value = self._variables.get(name, text.group(match))
            self._expanded_characters += len(value.value)
            _check_size(self._expanded_characters, text)
            return value

        return text.substitute(VARIABLE, look_up)
