"""Code that a worker does not need stays out of its memory, but remains usable."""

import subprocess
import sys
from importlib.metadata import version
from textwrap import dedent


def run(program: str) -> list[str]:
    prelude = "import os, sys; from evictd.system.tuning.lazy_imports import *\n"
    command = [sys.executable, "-c", prelude + dedent(program)]
    return subprocess.check_output(command, text=True, env={}).split()


def test_deferred_module_is_loaded_on_first_use() -> None:
    program = """
        with avoid_unused_imports():
            import aiomqtt, urllib.request
            print("http.client" in sys.modules, urllib.request.Request("http://edge/").host)
            from urllib.request import Request
            print(Request is urllib.request.Request, "http.client" in sys.modules)
    """
    assert run(program) == ["False", "edge", "True", "True"]


def test_child_process_leaves_no_imports_but_passes_errors_on() -> None:
    program = """
        sys.stderr = sys.stdout
        call_in_child_process(lambda: print(__import__("csv").__name__, file=sys.stderr))
        print("csv" in sys.modules, flush=True)
        try:
            call_in_child_process(lambda: int("x"))
        except ValueError:
            print("raised")
    """
    assert run(program) == ["csv", "False", "raised"]


def test_version_is_that_of_the_installed_package() -> None:
    assert run("print(read_version())") == [version("evictd")]


def test_only_aiohttp_goes_without_certificates() -> None:
    program = """
        import gc, ssl
        def count():
            contexts = (item for item in gc.get_objects() if isinstance(item, ssl.SSLContext))
            return sum(context.cert_store_stats()["x509"] for context in contexts)
        import_aiohttp_without_certificates()
        print("aiohttp" in sys.modules, count(), "SSL_CERT_FILE" in os.environ)
        context = ssl.create_default_context()
        print(count() > 0)
    """
    assert run(program) == ["True", "0", "False", "True"]
