"""The links and the names in services/README.md lead somewhere."""

import re
from pathlib import Path
from pkgutil import resolve_name

import pytest

from evictd_schemas import topics

SERVICES = Path(__file__).parents[2] / "services"
MAP = (SERVICES / "README.md").read_text()
LINKS = re.findall(r"\[([^]]+)\]\(([^)]+)\)", MAP)
MECHANISMS = MAP[MAP.index("## The kubelet's") :]


@pytest.mark.parametrize("readme", [SERVICES / "README.md", SERVICES.parent / "tests/README.md"])
def test_every_link_exists(readme):
    targets = re.findall(r"\]\(([^)#]+)", readme.read_text())
    assert targets
    assert [target for target in targets if not (readme.parent / target).exists()] == []


def test_every_function_is_defined_in_the_linked_file():
    functions = re.findall(r"\[`([\w.]+)`\]\((evictd/[\w/]+)\.py\)", MECHANISMS)
    assert len(functions) >= len(re.findall(r"^\| (?!Mechanism)", MECHANISMS, re.MULTILINE))
    for name, path in functions:
        module = path.replace("/", ".")
        assert resolve_name(f"{module}:{name}").__module__ == module


def test_every_topic_exists():
    kinds = (value for value in vars(topics).values() if isinstance(value, topics.Topic))
    known = {kind.path.partition("/")[0] for kind in kinds}
    named = set(re.findall(r"\| `(\w+)` \| \[`", MECHANISMS))
    assert named
    assert named <= known


def test_every_package_is_on_the_map():
    packages = {path.parent.name for path in SERVICES.glob("evictd/[a-z]*/__init__.py")}
    assert packages <= {text.strip("`") for text, _ in LINKS}
