"""Keep a process from loading code that it does not need."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, suppress
from importlib import import_module
from pathlib import Path
from types import ModuleType

UNUSED_MODULES = frozenset(("rich", "greenlet"))
"""structlog imports these if they are installed, which takes about 5 MiB per process."""
CERTIFICATES_VARIABLE = "SSL_CERT_FILE"
EVENT_REGISTRY = "evictd_schemas.events"
"""The only module whose imports are needed for their side effect."""


def import_on_first_use() -> None:
    """Make every later import lazy. A worker must not, or an eviction could wait for the disk."""
    sys.set_lazy_imports_filter(lambda importer, _module, _names: importer != EVENT_REGISTRY)
    sys.set_lazy_imports("all")


@contextmanager
def avoid_unused_imports() -> Iterator[None]:
    """Keep libraries from importing large modules for features that evictd does not use."""
    defer_import("urllib.request")  # paho needs it only to find a proxy.
    blocked = UNUSED_MODULES - sys.modules.keys()
    sys.modules.update(dict.fromkeys(blocked))  # type: ignore[arg-type]  # None fails the import
    try:
        yield
    finally:
        for name in blocked:
            del sys.modules[name]


def defer_import(name: str) -> None:
    """Load a submodule when its first attribute is read, instead of when it is imported.

    With `importlib.util.LazyLoader`, the `import` statement itself would load it.
    """
    if name in sys.modules:
        return
    placeholder = ModuleType(name)

    def load(attribute: str) -> object:
        if attribute.startswith("__"):
            raise AttributeError(attribute)
        if sys.modules.get(name) is placeholder:
            sys.modules.pop(name, None)
        return getattr(import_module(name), attribute)

    vars(placeholder)["__getattr__"] = load
    package, _, child = name.rpartition(".")
    setattr(import_module(package), child, placeholder)
    sys.modules[name] = placeholder


def import_aiohttp_without_certificates() -> None:
    """Import aiohttp for a process that will make no HTTPS request with it. Call before threads.

    Its import loads the system's certificate authorities twice, which takes 2 MiB. OpenSSL reads
    the variable only while it loads them, so other TLS clients and child processes still do.
    """
    original = os.environ.get(CERTIFICATES_VARIABLE)
    os.environ[CERTIFICATES_VARIABLE] = os.devnull
    try:
        import_module("aiohttp")
    finally:
        if original is None:
            del os.environ[CERTIFICATES_VARIABLE]
        else:
            os.environ[CERTIFICATES_VARIABLE] = original


def read_version() -> str:
    """Return evictd's version, if possible without `importlib.metadata`.

    That module and its mail parser add 1.5 MiB to each worker that does not use HTTP.
    """
    for directory in sys.path:
        if metadata := next(Path(directory).glob("evictd-*.dist-info"), None):
            return metadata.stem.removeprefix("evictd-")
    return str(import_module("importlib.metadata").version("evictd"))


def call_in_child_process(function: Callable[[], None]) -> None:
    """Call a function in a forked child, so that its imports take no memory in this process.

    The function's only effect must be to print to stderr. If the child fails, the function runs
    again here, so that its exception reaches the caller. It also runs here if there are threads,
    whose locks a child would inherit.
    """
    with suppress(OSError):
        if len(list(Path("/proc/self/task").iterdir())) == 1:
            sys.stderr.write(_capture_in_child(function))
            return
    function()


def _capture_in_child(function: Callable[[], None]) -> str:
    read_end, write_end = os.pipe()
    with (
        os.fdopen(read_end, encoding="utf-8") as reader,
        os.fdopen(write_end, "w", encoding="utf-8") as writer,
    ):
        if (child := os.fork()) == 0:
            try:
                with writer, redirect_stderr(writer):
                    function()
                os._exit(0)
            finally:
                os._exit(1)
        writer.close()
        output = reader.read()
    if os.waitpid(child, 0)[1]:
        raise ChildProcessError(output)
    return output
