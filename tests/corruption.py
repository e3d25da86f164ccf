"""Generate corrupted variants of valid text files for parser robustness tests."""

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from hypothesis import strategies as st

BAD_TOKENS = (
    "",
    "-1",
    "max",
    "9" * 23,
    "9" * 5_000,
    "18446744073709551615",
    "\u0663\u0664",
    "\u00b2",
    "1e999",
    "nan",
    "inf",
    "0x1f",
    "\0",
    "\x0c",
    "\u2028x",
    "=",
    ":",
    "/",
)
"""Replacement tokens. Several pass one Python number check, such as `isdigit`, but fail another."""


VARIANTS_TARGET = 600
"""Approximate number of variants per text. Longer lists are sampled at even intervals."""


FileWriter = Callable[[str, str], None]
"""Writes a file, given its relative path and its contents."""
JUNK = [None, True, -1, 0.5, 10**400, "", "{", [], [None], [[]], {}, {"uid": 1}, [{"step": 1}]]
"""JSON values to put in place of a valid field."""


def write_files(directory: Path, texts: Mapping[str, str]) -> FileWriter:
    """Write `texts` as files under `directory` and return a function that overwrites one."""

    def write(name: str, text: str) -> None:
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)  # much faster than truncating, which makes ext4 flush
        path.write_text(text)

    for name, text in texts.items():
        write(name, text)
    return write


def single_corruptions(text: str) -> list[str]:
    """Return variants of `text` with one corruption each.

    The text is truncated, a line is removed, duplicated or blanked, or a token is removed or
    replaced.
    """
    variants = list(_all_corruptions(text))
    return variants[:: max(1, len(variants) // VARIANTS_TARGET)]


def _all_corruptions(text: str) -> Iterator[str]:
    for length in range(len(text)):
        yield text[:length]
    lines = text.split("\n")
    for index, line in enumerate(lines):
        for replacement in ((), (line, line), ("",), (line, "", line)):
            yield "\n".join((*lines[:index], *replacement, *lines[index + 1 :]))
        for changed in _line_corruptions(line):
            yield "\n".join((*lines[:index], changed, *lines[index + 1 :]))


def _line_corruptions(line: str) -> Iterator[str]:
    words = line.split(" ")
    for index in range(len(words)):
        yield " ".join((*words[:index], *words[index + 1 :]))
        for word in BAD_TOKENS:
            yield " ".join((*words[:index], word, *words[index + 1 :]))
    for separator in "=:/":
        head, matched, _ = line.partition(separator)
        if matched:
            yield from (f"{head}{separator}{word}" for word in BAD_TOKENS)


@st.composite
def random_corruptions(draw: st.DrawFn, text: str) -> str:
    """Draw a variant of `text` with one to four random corruptions."""
    for _ in range(draw(st.integers(1, 4))):
        lines = text.split("\n")
        index = draw(st.integers(0, len(lines) - 1))
        match draw(st.sampled_from(("cut", "delete", "duplicate", "word", "character"))):
            case "cut":
                text = text[: draw(st.integers(0, len(text)))]
            case "delete":
                text = "\n".join((*lines[:index], *lines[index + 1 :]))
            case "duplicate":
                text = "\n".join((*lines[:index], lines[index], *lines[index:]))
            case "word":
                words = lines[index].split(" ")
                words[draw(st.integers(0, len(words) - 1))] = draw(st.sampled_from(BAD_TOKENS))
                text = "\n".join((*lines[:index], " ".join(words), *lines[index + 1 :]))
            case _:
                position = draw(st.integers(0, len(text)))
                character = draw(st.characters(exclude_categories=("Cs",)))
                text = text[:position] + character + text[position + 1 :]
    return text
