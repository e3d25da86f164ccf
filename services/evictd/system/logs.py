"""Configure logging: by default text on a terminal, and JSON Lines otherwise."""

import asyncio
import json
import logging
import os
import queue
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from typing import TextIO

import structlog
from structlog.typing import EventDict, Processor

from evictd.core.text.formatting import sanitize_text
from evictd.core.text.redaction import redact
from evictd.core.time import format_time
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import event_title

QUEUE_BYTES_MAX = 1 << 20
"""Log output that may wait for a blocked reader. Further lines are dropped and counted."""
FLUSH_MILLISECONDS = 500
QUIET_STARTUP = "EVICTD_QUIET_STARTUP"
LOG_FORMAT = "EVICTD_LOG_FORMAT"
LEADING_KEYS = ("timestamp", "level", "worker", "node", "event")
"""The first keys of a JSON line. The others follow in alphabetical order."""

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
    choice = os.environ.get(LOG_FORMAT, "")
    is_text = choice.lower() != "json" if choice else stream.isatty()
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
                *([partial(_describe_event, node, datetime.now(UTC))] if is_text else []),
                structlog.stdlib.ProcessorFormatter.remove_processors_meta,
                structlog.processors.format_exc_info,
                _redact_event,
                _render_text if is_text else _render_json,
            ],
        )
    )
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level)
    logging.getLogger("evictd.mqtt").setLevel(max(level, logging.CRITICAL))  # MqttLink logs these
    logging.getLogger("evictd.events").filters[:] = [_EventFilter()] if is_text else []
    structlog.contextvars.bind_contextvars(worker=worker, node=node)
    if choice.lower() not in ("", "text", "json"):
        logging.getLogger(__name__).warning(
            "%s=%s is neither text nor json; using text", LOG_FORMAT, choice[:80]
        )


def is_startup_quiet() -> bool:
    """Return whether to omit routine startup messages, as under Compose.

    Other services then report the start and the OOM score. A problem that all workers have is
    logged by only one of them.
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
        self._lines.put(b"")  # ends the thread
        for _ in range(FLUSH_MILLISECONDS):
            if self._thread.is_alive():
                await asyncio.sleep(0.001)

    def _write_lines(self) -> None:
        while line := self._lines.get():
            self._written_bytes += len(line)
            with suppress(OSError):
                while line:
                    line = line[os.write(self._descriptor, line) :]


class _EventFilter(logging.Filter):
    """Drops routine events, and an event that repeats the last message under another title.

    For example, the evaluator and the evictor both report a threshold that is met.
    """

    def __init__(self) -> None:
        super().__init__()
        self._last: tuple[object, object] = (None, None)

    def filter(self, record: logging.LogRecord) -> bool:
        if (event := getattr(record, "evictd_event", None)) is None:
            return True
        data, (last_type, last_text) = read_data(event), self._last
        text = (getattr(record, "evictd_node", None), data.message)
        self._last = (event.type, text)
        return not data.is_routine and (text != last_text or event.type == last_type)


def _describe_event(
    own_node: str, start_time: datetime, _logger: object, _method: str, line: EventDict
) -> EventDict:
    """Give the line of an event its title, and name the node only if it is another one.

    A restarted worker repeats its last events, which must not read as new ones.
    """
    record = line["_record"]
    if (event := getattr(record, "evictd_event", None)) is not None:
        context = "" if record.evictd_node == own_node else f" on {record.evictd_node}"
        if event.time < start_time:
            context += f" at {format_time(event.time)}, before evictd started"
        data = read_data(event)
        title = event_title(data.reason, is_restart=data.is_restart)
        line["event"] = f"{title}{context}: {data.message.removeprefix(f'{title} ')}"
    return line


def _render_text(_logger: object, _method: str, line: EventDict) -> str:
    """Render `TIME LEVEL message: problem (key: value)`. Only a traceback adds further lines."""
    text, traceback = str(line["event"]), line.pop("exception", None)
    for key in ("problem", "text"):
        if clause := line.pop(key, None):
            text += f": {clause}"
    details = ", ".join(
        f"{key.replace('_', ' ')}: {', '.join(map(str, value)) if type(value) is list else value}"
        for key, value in line.items()
        if key not in LEADING_KEYS and value not in (None, "", [])
    )
    text = sanitize_text(f"{text} ({details})" if details else text)
    head = f"{line['timestamp'][:19]}Z {line['level'].upper():<7} {text}"
    return f"{head}\n{traceback}" if traceback else head


def _render_json(_logger: object, _method: str, line: EventDict) -> str:
    leading = {key: line.pop(key) for key in LEADING_KEYS if key in line}
    return json.dumps(leading | dict(sorted(line.items())))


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
