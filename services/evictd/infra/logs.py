"""Configure logging: readable text on a terminal, and JSON Lines otherwise."""

import asyncio
import logging
import os
import queue
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import TextIO

import structlog
from structlog.typing import EventDict, Processor

from evictd.core.redaction import redact

QUEUE_BYTES_MAX = 1 << 20
"""Log output that may wait for a blocked reader. Further lines are dropped and counted."""
FLUSH_MILLISECONDS = 500
QUIET_STARTUP = "EVICTD_QUIET_STARTUP"

SHARED_PROCESSORS: tuple[Processor, ...] = (
    structlog.contextvars.merge_contextvars,
    structlog.stdlib.add_log_level,
    structlog.processors.TimeStamper(fmt="iso", utc=True),
)


def configure(
    *, worker: str, node: str, level: int = logging.INFO, stream: TextIO | None = None
) -> None:
    """Set up structlog and standard logging with the same format. Call once at process start."""
    stream = stream or sys.stderr
    structlog.configure(
        processors=[*SHARED_PROCESSORS, structlog.stdlib.ProcessorFormatter.wrap_for_formatter],
        wrapper_class=structlog.make_filtering_bound_logger(level),
        logger_factory=structlog.stdlib.LoggerFactory(),
        cache_logger_on_first_use=False,
    )
    handler = logging.StreamHandler(stream)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=SHARED_PROCESSORS,
            processors=[
                structlog.stdlib.ProcessorFormatter.remove_processors_meta,
                structlog.processors.format_exc_info,
                _redact_event,
                _renderer(stream),
            ],
        )
    )
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level)
    logging.getLogger("evictd.mqtt").setLevel(max(level, logging.CRITICAL))  # MqttLink logs these
    structlog.contextvars.bind_contextvars(worker=worker, node=node)


def is_startup_quiet() -> bool:
    """Return whether other services report a normal start and the OOM score, as under Compose.

    The workers then also leave a problem that they have in common to one of them.
    """
    return os.environ.get(QUIET_STARTUP) == "true"


@asynccontextmanager
async def write_in_background() -> AsyncIterator[None]:
    """Write the log from a thread, so that a full pipe or a slow disk cannot block the caller."""
    root = logging.getLogger()
    original = root.handlers[:]
    for index, handler in enumerate(original):
        if type(handler) is logging.StreamHandler:
            with suppress(OSError, ValueError, RuntimeError):  # not a file, or no thread available
                root.handlers[index] = _BackgroundHandler(
                    handler.stream.fileno(), handler.formatter
                )
    try:
        yield
    finally:
        replacements, root.handlers = root.handlers, original
        for handler in replacements:
            if isinstance(handler, _BackgroundHandler):
                await handler.stop()


class _BackgroundHandler(logging.Handler):
    """Queues lines for a writer thread.

    The thread uses the file descriptor, because blocking with a stream's lock would prevent exit.
    """

    def __init__(self, descriptor: int, formatter: logging.Formatter | None) -> None:
        super().__init__()
        self.setFormatter(formatter)
        self._descriptor = descriptor
        self._lines: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._queued_bytes = self._written_bytes = self._dropped = 0
        self._thread = threading.Thread(target=self._write_lines, name="log", daemon=True)
        self._thread.start()

    def emit(self, record: logging.LogRecord) -> None:
        if self._queued_bytes - self._written_bytes > QUEUE_BYTES_MAX:
            self._dropped += 1
            return
        if dropped := self._dropped:
            self._dropped = 0
            logging.getLogger(__name__).warning("log output was blocked; %d lines lost", dropped)
        try:
            line = f"{self.format(record)}\n".encode(errors="backslashreplace")
        except Exception:
            self.handleError(record)
        else:
            self._queued_bytes += len(line)
            self._lines.put(line)

    async def stop(self) -> None:
        self._lines.put(b"")
        for _ in range(FLUSH_MILLISECONDS):
            if self._thread.is_alive():
                await asyncio.sleep(0.001)

    def _write_lines(self) -> None:
        while line := self._lines.get():
            self._written_bytes += len(line)
            with suppress(OSError):
                while line:
                    line = line[os.write(self._descriptor, line) :]


def _renderer(stream: TextIO) -> Processor:
    if stream.isatty():
        return structlog.dev.ConsoleRenderer(exception_formatter=structlog.dev.plain_traceback)
    return structlog.processors.JSONRenderer()


def _redact_event(_logger: object, _method: str, event: EventDict) -> EventDict:
    """Hide credentials in every field, including tracebacks and messages from libraries."""
    return {name: _redact_value(value) for name, value in event.items()}


def _redact_value(value: object) -> object:
    match value:
        case None | int() | float():
            return value
        case dict():
            return {name: _redact_value(item) for name, item in value.items()}
        case list() | tuple():
            return [_redact_value(item) for item in value]
        case _:
            return redact(value if isinstance(value, str) else repr(value))
