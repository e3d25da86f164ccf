"""docs/configuration.md lists every key, with the default that its docstring states."""

import ast
import inspect
import re
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from evictd.runtimes.docker.labels import KNOWN_LABELS
from evictd_schemas.configuration import Signals
from evictd_schemas.section import Section

MANUAL = Path(__file__).parents[3] / "docs"
TEXT = (MANUAL / "configuration.md").read_text()
ENTRIES = re.split(r"\n\n|\n(?=\|)", re.sub(r"```.*?```", "", TEXT, flags=re.DOTALL))
"""The paragraphs, headings and table rows."""
LITERAL_DEFAULT = re.compile(r"Default:? (?:`([^`]+)`|(-?\d+(?:\.\d+)?|true|false)\b)")


def list_keys(section: type[Section] = Section) -> Iterator[tuple[str, str]]:
    """Yield the YAML key and docstring of each field in the sections that derive from `section`."""
    for struct in section.__subclasses__():
        if struct is Signals or not struct.__module__.startswith("evictd_schemas."):
            continue
        keys = dict(zip(struct.__struct_fields__, struct.__struct_encode_fields__, strict=True))
        (definition,) = ast.parse(inspect.getsource(struct)).body
        for step, after in pairwise([*definition.body, ast.Pass()]):
            if isinstance(step, ast.AnnAssign):
                docstring = ast.literal_eval(after.value) if isinstance(after, ast.Expr) else ""
                yield keys[ast.unparse(step.target)], " ".join(docstring.split())
        yield from list_keys(struct)


def find_entries(key: str) -> list[str]:
    """Return the entries that name the key, alone or in a dotted path."""
    pattern = re.compile(rf"`(?:[\w.]+\.)?{re.escape(key)}[`.:]")
    return [entry for entry in ENTRIES if pattern.search(entry)]


def test_every_key_has_an_entry() -> None:
    keys = [key for key, _ in list_keys()]
    assert len(keys) > 100
    assert [key for key in keys if not find_entries(key)] == []


def test_entries_give_the_default_of_the_docstring() -> None:
    defaults = [
        (key, match[1] or match[2])
        for key, docstring in list_keys()
        if (match := LITERAL_DEFAULT.search(docstring))
    ]
    assert len(defaults) > 30
    assert not [
        (key, default)
        for key, default in defaults
        if not any(
            re.search(rf"(?<![\w.]){re.escape(default)}(?!\w)", entry)
            for entry in find_entries(key)
        )
    ]


def test_every_signal_is_described() -> None:
    text = (MANUAL / "concepts/signals-and-thresholds.md").read_text()
    assert [name for name in Signals.__struct_encode_fields__ if f"`{name}`" not in text] == []


def test_every_container_label_has_an_entry() -> None:
    assert [label for label in KNOWN_LABELS if f"`{label}`" not in TEXT] == []
