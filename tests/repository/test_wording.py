"""Rewording a message must not change what evictd does."""

import ast
import re
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[2] / "services/evictd"
SEARCHES = re.compile(r"(starts|ends)with|remove(pre|suf)fix|r?(partition|split|find)")
PROSE = re.compile(r"\w,? \w|^; $")
READERS = {
    "app/credentials.py": "the signature of evictd's option files",
    "interfaces/doctor/checks/broker.py": "the broker's refusals",
    "rules/eviction_requests/kubernetes_default_responder.py": "the upstream message format",
    "framework/journal/migrations.py": "evictd's earlier releases",
    "runtimes/docker/reclaim/image_origins.py": "the engine's comment on an import",
    "runtimes/kubernetes/runtime.py": "the API server's refusals",
}
"""The modules that search sentences, and whose sentences those are."""


@pytest.fixture(scope="module")
def modules():
    return {
        path.relative_to(SOURCE).as_posix(): ast.parse(path.read_text())
        for path in SOURCE.rglob("*.py")
    }


def is_prose(node, constants=()):
    match node:
        case ast.Constant(value=str(text)):
            return PROSE.search(text) is not None
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name in constants
        case ast.JoinedStr(values=parts) | ast.Tuple(elts=parts):
            return any(is_prose(part, constants) for part in parts)
        case ast.FormattedValue(value=value):
            return is_prose(value, constants)
    return False


def find_searched_text(node):
    match node:
        case ast.Call(func=ast.Attribute(attr=name), args=[text, *_]) if SEARCHES.fullmatch(name):
            return text
        case ast.Compare(ops=[ast.In() | ast.NotIn()], comparators=[within]):
            is_message = re.search(
                r"(message|reason|error|problem|text|why)\)?$", ast.unparse(within)
            )
            return node.left if is_message else None
    return None


def test_only_known_readers_search_a_sentence(modules):
    constants = {
        ast.unparse(node.targets[0])
        for module in modules.values()
        for node in module.body
        if isinstance(node, ast.Assign) and is_prose(node.value)
    }
    assert set(READERS) == {
        path
        for path, module in modules.items()
        if any(is_prose(find_searched_text(node), constants) for node in ast.walk(module))
    }


def test_only_one_module_reads_the_annotations_of_a_reason(modules):
    assert {
        path
        for path, module in modules.items()
        for node in ast.walk(module)
        if getattr(node, "attr", "") == "annotations" and "reason" in ast.unparse(node).lower()
    } == {"core/protocol/annotations.py"}
