"""Write bytecode without what a running program never reads, for the code in some directories.

Usage: compile_bytecode.py DIRECTORY...

Since Python 3.14, the annotations of each function are a function of their own. Without them,
`evictd up` needs 8 MiB less, and without docstrings another 3 MiB. `python -OO` would also remove
assertions, and the docstrings that evictd shows. The official Python images have no bytecode for
the standard library, so without this step every process would compile it at each start.
"""

import ast
import marshal
import sys
from contextlib import suppress
from importlib.util import MAGIC_NUMBER, cache_from_source, source_hash
from pathlib import Path

SKIPPED_DIRECTORIES = frozenset(("site-packages", "pip", "test", "idlelib", "tkinter"))
"""Large packages that evictd never imports."""
OWN_PACKAGES = ("evictd", "evictd_schemas")
"""Their classes' docstrings describe the messages and the HTTP API."""
INTERFACES = Path("evictd/interfaces")
"""Its functions' docstrings describe the commands and the routes."""
CHECKED_HASH = (0b11).to_bytes(4, "little")
"""Flags that validate bytecode by content (PEP 552), since image layers may change file times."""

type Function = ast.FunctionDef | ast.AsyncFunctionDef


def remove_docstring(node: ast.Module | ast.ClassDef | Function) -> None:
    match node.body:
        case [ast.Expr(value=ast.Constant(value=str()) as docstring), *_]:
            docstring.value = ""  # Some libraries append to `__doc__`.


def remove_annotations(function: Function) -> None:
    """Remove a function's annotations, unless `functools.singledispatch` may need them."""
    if any(ast.unparse(item).endswith(".register") for item in function.decorator_list):
        return

    function.returns = None
    for node in ast.walk(function.args):
        if isinstance(node, ast.arg):
            node.annotation = None


def compile_module(directory: Path, module: Path) -> None:
    file = directory / module
    source = file.read_bytes()
    tree = ast.parse(source, file)

    remove_docstring(tree)
    for node in ast.walk(tree):
        if isinstance(node, ast.ClassDef) and module.parts[0] not in OWN_PACKAGES:
            remove_docstring(node)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            remove_annotations(node)
            if not module.is_relative_to(INTERFACES):
                remove_docstring(node)

    code = compile(tree, file, "exec", dont_inherit=True)
    target = Path(cache_from_source(str(file)))
    target.parent.mkdir(exist_ok=True)
    target.write_bytes(MAGIC_NUMBER + CHECKED_HASH + source_hash(source) + marshal.dumps(code))


def is_compiled(file: Path) -> bool:
    """Whether an earlier layer of the image has run this script on the file."""
    target = Path(cache_from_source(str(file)))
    return target.exists() and target.read_bytes().startswith(MAGIC_NUMBER + CHECKED_HASH)


def main() -> None:
    for directory in map(Path, sys.argv[1:]):
        for module in (file.relative_to(directory) for file in directory.rglob("*.py")):
            if SKIPPED_DIRECTORIES.isdisjoint(module.parts) and not is_compiled(directory / module):
                with suppress(SyntaxError):  # Packages may ship templates, which pip skips too.
                    compile_module(directory, module)


if __name__ == "__main__":
    main()
