"""No page or message recommends a destructive command whose target is the current directory.

A preceding `cd` is no protection: if it fails, a shell still runs the next pasted line.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SOURCES = (
    *("*.md", "*.yml", "install", "up", "docs/**/*.md", "deploy/**/*", "examples/**/*"),
    *("services/**/*.py", "services/**/*.js", "services/**/*.html"),
)
COMPOSE = re.compile(
    r"(?:docker|podman|\$VALUE)(?P<separator>-|\s+)compose(?P<options>(?:\s+-\S+(?:\s+[^-\s]\S*)?)*?)"
    r"\s+(?P<verb>(?:down|stop|kill|rm|restart|pause)\b"
    r"|up\b[^`\n]*(?:--force-recreate|--remove-orphans|--renew-anon-volumes))"
)
ABSOLUTE = r"""["']?(?:[/~]|\$(?!PWD|\{PWD|\(pwd))"""
NAMES_DIRECTORY = re.compile(rf"\s(?:-f|--file|--project-directory)[\s=]+{ABSOLUTE}")
NAMES_ONLY_PROJECT = re.compile(r"\s+(?:-p|--project-name)[\s=]+\S+")
FILE_COMMAND = re.compile(
    r"(?:^|[`;&|(]|\$ |sudo ) *(?:(?:rm|rmdir|mv|shred|truncate -s ?\d+) (?P<paths>[^`\n#;&|()]+)"
    r"|find (?P<start>\S+)[^`\n]* -delete|git (?:clean|reset --hard))",
    re.MULTILINE,
)


def find_compose_commands(text: str) -> Iterator[str]:
    """Yield the unsafe ones. Despite `-p`, `up` and Compose 1 read the current directory's file."""
    for match in COMPOSE.finditer(text.replace("\\\n", " ")):
        reads_file = match["separator"] == "-" or match["verb"].startswith("up")
        is_named = NAMES_ONLY_PROJECT.fullmatch(match["options"]) and not reads_file
        if not (is_named or NAMES_DIRECTORY.search(match["options"])):
            yield match[0]


def find_file_commands(text: str) -> Iterator[str]:
    for match in FILE_COMMAND.finditer(text):
        words = (match["paths"] or match["start"] or ".").split()
        if not all(re.match(f"-|{ABSOLUTE}", word) for word in words):
            yield match[0]


def list_strings(node: ast.AST) -> Iterator[str]:
    """Yield a module's texts without its docstrings, except for those that are a command's help."""
    match node:
        case ast.Expr(value=ast.Constant()):
            return
        case ast.Constant(value=str(text)):
            yield text
        case ast.JoinedStr(values=parts):
            yield "".join(
                str(part.value) if isinstance(part, ast.Constant) else "$VALUE" for part in parts
            )
        case _:
            if isinstance(node, ast.FunctionDef) and node.name.endswith("_command"):
                yield ast.get_docstring(node) or ""
            for child in ast.iter_child_nodes(node):
                yield from list_strings(child)


def check_file(file: Path) -> Iterator[str]:
    text = file.read_text(errors="replace")
    if file.suffix == ".py":
        text = "\n;\n".join(list_strings(ast.parse(text)))
    yield from find_compose_commands(text)
    if file.suffix not in (".md", ".py"):  # A script controls the directory of its own commands.
        text = "\n".join(re.findall(r"(?:[`']|[Rr]un:? )([^`'\n]+)", text))
    yield from find_file_commands(text)


def test_destructive_commands_name_their_target() -> None:
    files = [file for pattern in SOURCES for file in ROOT.glob(pattern) if file.is_file()]
    assert ROOT / "docs/operating/protect-your-first-host.md" in files
    found = [
        f"{file.relative_to(ROOT)}: {command}"
        for file in files
        if file.suffix != ".pyc"
        for command in check_file(file)
    ]
    assert found == [], "add -p PROJECT, --project-directory or a full path"


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("page.md", "cd ~/evictd-host\ndocker compose down --volumes"),
        ("page.md", "Run `sudo docker compose\nstop`."),
        ("page.md", "docker compose -f compose.yml --profile demo down"),
        ("page.md", 'docker compose --project-directory "$PWD" down'),
        ("page.md", "docker compose -p evictd -f compose.yml down"),
        ("page.md", "docker-compose -p evictd down --volumes"),
        ("page.md", "docker compose -p evictd up -d --force-recreate"),
        ("page.md", "sudo rm -rf /tmp/state evictd-config"),
        ("page.md", "find . -name '*.db' -delete"),
        ("page.md", "`git clean -fd`"),
        ("script.sh", "fail \"run 'docker compose down' in $project\""),
        ("script.sh", "fail \"run 'rm -r state'\""),
        ("message.py", 'text = (f"run `{engine} compose "\n f"restart {name}`")'),
    ],
)
def test_unsafe_command_is_found(tmp_path: Path, name: str, text: str) -> None:
    (tmp_path / name).write_text(text)
    assert len(list(check_file(tmp_path / name))) == 1
