"""Write the manual's tables of fields from the schemas: python -m tests.repository.field_tables

A table follows a comment such as `<!-- fields: Order uid kind -->`, which names a type and the
fields to show.
"""

import re

from evictd_schemas.events.definition import DEFINITIONS
from evictd_schemas.export import message_definitions
from evictd_schemas.export.definitions import REFERENCE_PREFIX, walk
from lab.paths import ROOT

PAGES = [ROOT / f"docs/reference/{name}.md" for name in ("mqtt-protocol", "events")]
TABLE = re.compile(r"^(<!-- fields: (.*) -->)\n\n?(?:\|.*\n)*", re.MULTILINE)
LISTED_VALUES_MAX = 5
"""A field with more values than this leaves them to the schema."""


def update_tables(text: str) -> str:
    """Return a page with each of its generated tables written again."""
    definitions = message_definitions()

    def format_table(match: re.Match[str]) -> str:
        name, *keys = match[2].split()
        rows = "".join(f"| `{key}` | {_describe_field(definitions, name, key)} |\n" for key in keys)
        return f"{match[1]}\n\n| Field of {name} | Meaning |\n|---|---|\n{rows}"

    return TABLE.sub(format_table, text)


def _describe_field(definitions: dict, name: str, key: str) -> str:
    field = definitions[name]["properties"][key]
    references = (part["$ref"] for part in walk(field) if "$ref" in part)
    types = (definitions[reference.removeprefix(REFERENCE_PREFIX)] for reference in references)
    values = [f"`{value}`" for kind in types for value in kind.get("enum", ())]

    # An event's required fields are merely those that it always has.
    is_required = key in definitions[name]["required"] and name not in DEFINITIONS
    sentences = ["Required."] if is_required else []
    if 0 < len(values) <= LISTED_VALUES_MAX:
        sentences.append(f"{', '.join(values[:-1])} or {values[-1]}.")
    return " ".join((*sentences, field["description"]))


if __name__ == "__main__":
    for page in PAGES:
        page.write_text(update_tables(page.read_text()))
