"""Blank files, sections without entries, and tabs."""

from collections.abc import Iterator

import pytest
import yaml
from msgspec import inspect

from evictd.config import ConfigurationError
from evictd.config.file_editing import add_entries, read_setting
from evictd.config.loader import load_text
from evictd.config.parser import is_blank
from evictd_schemas.configuration import Configuration

BLANKS = ["", " \n\t\n", "# mode: act\r\n", "---\n", "--- # a\n...\n---", "\ufeff", "null\n"]
ENTRY = '"shop/web": {priority: low}  # a job'


def list_sections(kind: inspect.Type, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yield the path of every mapping and list that is not inside a list."""
    if isinstance(kind, inspect.UnionType):
        for member in kind.types:
            yield from list_sections(member, path)
    elif path and isinstance(kind, inspect.StructType | inspect.DictType | inspect.VarTupleType):
        yield path
    if isinstance(kind, inspect.StructType):
        for field in kind.fields:
            yield from list_sections(field.type, (*path, field.encode_name))


@pytest.mark.parametrize("text", BLANKS)
def test_blank_text_selects_the_defaults(text):
    assert is_blank(text)
    assert load_text(text, "f").configuration == load_text("{}", "f").configuration


@pytest.mark.parametrize("text", ["{}", "--- {}", "# a\rmode: act", "mode: act # a", "\0", "nulls"])
def test_text_with_content_is_not_blank(text):
    assert not is_blank(text)


def test_nul_bytes_are_explained():
    with pytest.raises(ConfigurationError, match="NUL bytes, which a power failure"):
        load_text("\0" * 4096, "f")


@pytest.mark.parametrize("path", [*list_sections(inspect.type_info(Configuration))], ids=".".join)
def test_section_without_entries_warns_and_selects_the_default(path):
    text = "\n".join(f"{'  ' * depth}{key}:" for depth, key in enumerate(path))
    blank, null = load_text(text, "f"), load_text(f"{text} null", "f")
    assert blank.configuration == null.configuration == load_text("{}", "f").configuration
    assert [warning.path for warning in blank.warnings] == [path]
    assert not null.warnings


def test_null_selects_the_default_of_a_single_value():
    assert load_text("gateway: {listen: null}", "f").configuration.gateway.listen.endswith(":18880")


def test_empty_workload_entry_does_not_opt_in():
    loaded = load_text("workloads:\n  shop/db:\n    # protect: true\n", "f")
    assert loaded.configuration.workloads == {}
    assert "write {} to list it" in str(loaded.warnings[0])


def test_empty_selector_says_that_it_matches_everything():
    text = "budgets:\n- name: a\n  minAvailable: 1\n  selector:\n    matchLabels:\n"
    assert "matches every workload" in str(load_text(text, "f").warnings[0])


@pytest.mark.parametrize(
    "text", ["mode: act\t# a\n", "mode:\tact\t\n", "\t\n\t# a\nmode: act", "{\n\tmode:\tact\n}"]
)
def test_tabs_may_separate_tokens(text):
    assert load_text(text, "f").configuration.mode == "act"
    assert read_setting(add_entries(text, "workloads", [ENTRY]), ["mode"]) == "act"


def test_tabs_may_not_indent():
    with pytest.raises(ConfigurationError, match="spaces, not tabs"):
        load_text("gateway:\n\tenabled: false\n", "f")


@pytest.mark.parametrize("value", ["", " null", " ~"])
def test_entries_are_added_under_an_empty_key(value):
    text = f"workloads:{value} # mine\n  # old: {{}}\nmode: act\n"
    edited = add_entries(text, "workloads", [ENTRY])
    assert edited == f"workloads: # mine\n  {ENTRY}\n  # old: {{}}\nmode: act\n"


@pytest.mark.parametrize("text", [*BLANKS, "workloads:\n  shop/web:\n", '{"workloads": null}'])
def test_entries_are_added_to_empty_text_and_replace_empty_entries(text):
    edited = add_entries(text, "workloads", [ENTRY])
    assert yaml.safe_load(edited) == {"workloads": {"shop/web": {"priority": "low"}}}
    assert list(load_text(edited, "f").configuration.workloads) == ["shop/web"]
