"""Write bytecode without docstrings for the libraries in some directories.

Usage: compile_libraries.py DIRECTORY...

This saves each process about 1.5 MiB. `python -OO` would also remove the libraries' assertions, and
evictd's own docstrings, which are its help texts. The official Python images have no bytecode for
the standard library, so without this step every process would compile it at each start.
"""

import ast
import marshal
import sys
from contextlib import suppress
from importlib.util import MAGIC_NUMBER, cache_from_source, source_hash
from pathlib import Path

SKIPPED_DIRECTORIES = frozenset(
    ("evictd", "evictd_schemas", "site-packages", "pip", "test", "idlelib", "lib2to3", "tkinter")
)
"""evictd's own packages, and large ones that it never imports."""
CHECKED_HASH = (0b11).to_bytes(4, "little")
"""Flags that validate bytecode by content (PEP 552), since image layers may change file times."""


def remove_docstrings(tree: ast.Module) -> None:
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            match node.body:
                case [ast.Expr(value=ast.Constant(value=str()) as docstring), *_]:
                    docstring.value = ""  # Some libraries append to `__doc__`.


def compile_library(file: Path) -> None:
    source = file.read_bytes()
    tree = ast.parse(source, file)
    remove_docstrings(tree)
    code = compile(tree, file, "exec", dont_inherit=True)
    target = Path(cache_from_source(str(file)))
    target.parent.mkdir(exist_ok=True)
    target.write_bytes(MAGIC_NUMBER + CHECKED_HASH + source_hash(source) + marshal.dumps(code))


def main() -> None:
    for directory in map(Path, sys.argv[1:]):
        for file in directory.rglob("*.py"):
            if SKIPPED_DIRECTORIES.isdisjoint(file.relative_to(directory).parts):
                with suppress(SyntaxError):  # Packages may ship templates, which pip skips too.
                    compile_library(file)


if __name__ == "__main__":
    main()
