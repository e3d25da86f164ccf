"""The `evictd` command line.

Command modules are imported on first use. They parse arguments and print; `views` builds the
output and `operations` acts on the bus.

Results go to stdout and diagnostics to stderr. Exit codes: 0 success, 1 failure, 2 usage error, 3
invalid configuration or input, 4 not found, 5 broker unreachable, 6 timeout, 9 replaced by a newer
worker, 130 interrupted.
"""

import atexit
import gc
import io
import sys
import traceback

from evictd.core.errors import Bug, EvictdError
from evictd.core.text.redaction import redact
from evictd.interfaces.cli.commands import evictd, is_bus_client
from evictd.system.tuning.lazy_imports import avoid_unused_imports, import_on_first_use
lazy from evictd.system.tuning.gc_tuning import raise_gc_threshold

__all__ = ["evictd", "main"]


def main() -> None:
    """Run the CLI, turning an `EvictdError` into a message and an exit code.

    Only a `Bug` also prints a traceback, for the bug report. Characters that the terminal cannot
    encode are printed as escapes.
    """
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")
    if is_bus_client(sys.argv[1:]):
        import_on_first_use()
        raise_gc_threshold()
        atexit.register(gc.freeze)  # The interpreter's final collections then have nothing to scan.

    try:
        with avoid_unused_imports():
            evictd()
    except EvictdError as error:
        if isinstance(error, Bug):
            sys.stderr.write(redact("".join(traceback.format_exception(error.__cause__ or error))))
        has_location = hasattr(error, "problems")  # Each line starts with file:line:column.
        sys.stderr.write(f"{'' if has_location else 'evictd: '}{redact(str(error))}\n")
        sys.exit(error.exit_code)
