"""The manual can be navigated, its examples are valid, and it quotes what evictd prints.

`mkdocs build --strict` checks the links between pages as MkDocs renders them. These tests check
them as a forge does, and also cover the files outside docs/.
"""

import ast
import re
from pathlib import Path

import pytest
import yaml
from tests.repository import command_list, field_tables

from evictd.config.loader import load
from evictd.interfaces.cli.commands import SUBCOMMANDS

ROOT = Path(__file__).parents[2]
MANUAL = ROOT / "docs"
FILES = sorted(
    (
        *ROOT.glob("*.md"),
        *ROOT.glob("schemas/*.md"),
        *ROOT.glob("benchmarks/*.md"),
        *ROOT.glob("examples/*/*.md"),
        *MANUAL.rglob("*.md"),
    )
)
CODE_BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
RELATIVE_LINK = re.compile(r"\]\(([^):#]*)(?:#([^)]*))?\)")
CITATION = re.compile(r"(?<![\w/])(?:\.\./)*(docs/[\w/.-]*\w)(?:#([\w-]+))?")
OVERVIEW = {"Overview": "index.md"}
UNTRACKED = {"__pycache__", "secrets", ".env", "evictd.local.yaml"}


def read_prose(file: Path) -> str:
    return CODE_BLOCK.sub("", file.read_text())


def list_anchors(file: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", read_prose(file), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def is_valid_target(file: Path, anchor: str) -> bool:
    return file.exists() and (not anchor or anchor in list_anchors(file))


@pytest.mark.parametrize("file", FILES, ids=lambda file: str(file.relative_to(ROOT)))
def test_links_resolve(file: Path) -> None:
    assert not [
        (path, anchor)
        for path, anchor in RELATIVE_LINK.findall(read_prose(file))
        if not is_valid_target(file.parent / (path or file.name), anchor)
    ]


@pytest.mark.parametrize("file", FILES, ids=lambda file: str(file.relative_to(ROOT)))
def test_blank_line_ends_each_table(file: Path) -> None:
    """Otherwise the text after a table becomes one of its rows."""
    assert re.findall(r"^\|.*\n([^|\n].*)", read_prose(file), re.MULTILINE) == []


def test_paths_and_anchors_cited_outside_the_manual_exist() -> None:
    directories = (
        "services",
        "schemas",
        "lab",
        "benchmarks",
        "deploy",
        "examples",
        ".ci",
        ".github",
    )
    files = [*ROOT.iterdir(), *(file for name in directories for file in (ROOT / name).rglob("*"))]
    cited = {
        (str(file.relative_to(ROOT)), path, anchor)
        for file in files
        if file.is_file() and not UNTRACKED & set(file.relative_to(ROOT).parts)
        for path, anchor in CITATION.findall(file.read_text(errors="replace"))
    }
    sources = {source.partition("/")[0] for source, _, _ in cited}
    assert sources >= {"services", "benchmarks", "deploy", "examples", "docker-compose.yml"}
    assert not [
        (source, path, anchor)
        for source, path, anchor in cited
        if not is_valid_target(ROOT / path, anchor)
    ]


def test_index_and_navigation_group_every_page_alike() -> None:
    _introduction, *sections = (MANUAL / "index.md").read_text().split("\n## ")
    index = [
        {
            section.partition("\n")[0]: [
                {title: page}
                for title, page in re.findall(r"^- \[(.+?)\]\((.+?)\)", section, re.MULTILINE)
            ]
        }
        for section in sections
    ]
    navigation = yaml.safe_load((ROOT / "mkdocs.yml").read_text())["nav"]
    assert navigation == [OVERVIEW, *index]
    listed = re.findall(r"[\w/-]+\.md", str(navigation))
    assert sorted(listed) == sorted(str(page.relative_to(MANUAL)) for page in MANUAL.rglob("*.md"))


def list_sections() -> dict[str, dict[str, str]]:
    """Return the path of each page, by section and title."""
    _overview, *sections = yaml.safe_load((ROOT / "mkdocs.yml").read_text())["nav"]
    return {
        name: {title: page for entry in entries for title, page in entry.items()}
        for section in sections
        for name, entries in section.items()
    }


def test_file_names_match_the_titles() -> None:
    for pages in list_sections().values():
        for title, page in pages.items():
            assert Path(page).stem == title.lower().replace(" ", "-")
            assert (MANUAL / page).read_text().startswith(f"# {title}\n")


def test_six_short_pages_come_first_and_need_no_glossary() -> None:
    first_section, *_ = list_sections().values()
    assert len(first_section) == 6

    for page in first_section.values():
        assert len(read_prose(MANUAL / page).replace("|", "").split()) <= 1100, page
        assert "glossary" not in read_prose(MANUAL / page), page


def test_command_reference_is_current() -> None:
    page = command_list.PAGE.read_text()
    assert page == command_list.format_page(), f"run python -m {command_list.__name__}"


@pytest.mark.parametrize("page", field_tables.PAGES, ids=lambda page: page.stem)
def test_field_tables_are_current(page: Path) -> None:
    text = page.read_text()
    assert text == field_tables.update_tables(text), f"run python -m {field_tables.__name__}"


@pytest.mark.parametrize("name", SUBCOMMANDS)
def test_command_reference_has_every_option(name: str) -> None:
    page = command_list.PAGE.read_text()
    for context in command_list.list_commands(name):
        section = page.split(f"\n### {context.command_path}\n")[1].partition("\n### ")[0]
        in_help = re.findall(r"^  (?:-\w, )?(--[\w-]+)", context.get_help(), re.MULTILINE)
        assert set(in_help) - {"--help"} <= set(re.findall(r"--[\w-]+", section))


NOT_CONFIGURATION = ("title:", "rule_files:", "services:", "    ports:")
"""The first keys of the scenario, of Prometheus's configuration and of the Compose examples."""
CONFIGURATIONS = [
    pytest.param(text, id=f"{page.stem}-{text.partition(':')[0]}")
    for page in sorted(MANUAL.rglob("*.md"))
    for language, text in CODE_BLOCK.findall(page.read_text())
    if language == "yaml" and not text.startswith(NOT_CONFIGURATION)
]


@pytest.mark.parametrize("text", CONFIGURATIONS)
def test_configuration_example_is_valid(text: str, tmp_path: Path) -> None:
    file = tmp_path / "evictd.yaml"
    file.write_text(text)
    warned = [warning.path for warning in load(file).warnings]
    assert (("gateway", "token") in warned) == (" token: " in text)


@pytest.mark.parametrize("text", CONFIGURATIONS)
def test_configuration_example_names_only_files_that_compose_mounts(text: str) -> None:
    paths = re.findall(r"\b(?:\w+File|ca|certificate|key|kubeconfig): (/[^\s,}]+)", text)
    assert [path for path in paths if not path.startswith("/etc/evictd/deploy/secrets/")] == []


def test_common_configurations_are_fragments_that_keep_the_protections(tmp_path: Path) -> None:
    page = (MANUAL / "getting-started/common-configurations.md").read_text()
    files = [
        text
        for language, text in CODE_BLOCK.findall(page)
        if language == "yaml" and not text.startswith(NOT_CONFIGURATION)
    ]
    assert len(files) >= 3

    file = tmp_path / "evictd.yaml"
    written = {"shop/db": {"protect": True}, "shop/app": {"priority": "normal"}}
    for fragment in map(yaml.safe_load, files):
        workloads = written | fragment.get("workloads", {})
        file.write_text(
            yaml.safe_dump({"mode": "act"} | fragment | {"workloads": workloads}, sort_keys=False)
        )
        assert "mode" not in fragment
        assert workloads["shop/db"] == written["shop/db"]
        assert load(file).warnings == ()


def test_secrets_stay_out_of_git_and_the_image() -> None:
    assert "/deploy/secrets/" in (ROOT / ".gitignore").read_text().split()
    rules = (ROOT / ".dockerignore").read_text().splitlines()
    assert "*" in rules
    assert not [rule for rule in rules if rule[:1] == "!" and "deploy/secrets".startswith(rule[1:])]


def test_troubleshooting_quotes_messages_from_the_source() -> None:
    strings = "\n".join(
        node.value
        for file in (*ROOT.glob("services/**/*.py"), *ROOT.glob("schemas/**/*.py"))
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    )
    pages = ("operating/troubleshooting.md", "deployments/installation-problems.md")
    text = "".join((MANUAL / page).read_text() for page in pages)
    cells = re.findall(r"^\| (.*?) \|", text, re.MULTILINE)
    quotes = [quote for cell in cells for quote in re.findall(r"`([^`]+)`", cell)]
    assert len(quotes) > 30
    assert [quote for quote in quotes if quote not in strings] == []
