"""Read the docstrings of fields, enum members and type aliases from their source.

Python discards such a docstring when it compiles a module, so it costs a running program nothing.
"""

import ast
import inspect
import re
import sys
from functools import cache
from itertools import pairwise

from evictd_schemas import common

_SNAKE_CASE_NAME = re.compile(r"`[a-z]+(?:_[a-z]+)+`")


def describe_class(cls: type) -> str:
    """Return a class's own docstring as a description, or an empty string."""
    return _format(cls.__doc__ or "")


def describe_attribute(cls: type, name: str) -> str:
    """Return the description of a field or an enum member, which a base class may hold.

    A field whose type is an alias such as `Epoch` needs no docstring of its own.
    """
    for base in cls.__mro__:
        if base.__module__.startswith("evictd_schemas"):
            docstrings = _read_docstrings(base.__module__)
            if text := docstrings.get(f"{base.__name__}.{name}"):
                return text
    return ""


@cache
def _read_docstrings(module_name: str) -> dict[str, str]:
    """Return the descriptions of the attributes of a module's classes, by `Class.attribute`."""
    aliases = _collect(_parse(common.__name__).body, {})
    shared = {name: aliases[name] for name in common.SELF_DESCRIBING_TYPES}
    return {
        f"{node.name}.{name}": text
        for node in _parse(module_name).body
        if isinstance(node, ast.ClassDef)
        for name, text in _collect(node.body, shared).items()
    }


@cache
def _parse(module_name: str) -> ast.Module:
    return ast.parse(inspect.getsource(sys.modules[module_name]))


def _collect(body: list[ast.stmt], text_by_type: dict[str, str]) -> dict[str, str]:
    descriptions = {}
    for statement, following in pairwise([*body, None]):
        match statement, following:
            case (
                ast.AnnAssign(target=ast.Name(name)) | ast.Assign(targets=[ast.Name(name)]),
                ast.Expr(ast.Constant(str(text))),
            ):
                descriptions[name] = _format(text)
            case ast.AnnAssign(target=ast.Name(name), annotation=ast.Name(alias)), _:
                descriptions[name] = text_by_type.get(alias, "")
    return descriptions


def _format(docstring: str) -> str:
    """Join the lines of each paragraph, and replace Python's words with those of JSON."""
    text = re.sub(r"(?<!\n)\n(?![\n-]) *", " ", inspect.cleandoc(docstring).strip())
    text = re.sub(r"(^|\. )None\b", r"\1Null", text)
    text = re.sub(r"(?<!`)\bNone\b", "null", text)
    return _SNAKE_CASE_NAME.sub(_to_camel_case, text)


def _to_camel_case(name: re.Match[str]) -> str:
    first, *rest = name[0].split("_")
    return first + "".join(map(str.capitalize, rest))
