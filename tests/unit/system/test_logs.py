"""The text and JSON formats of the log."""

import io
import json
import logging
import re
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest
import structlog

from evictd.messages.events import emit
from evictd.system import logs
from evictd_schemas.events.definition import DEFINITIONS
from evictd_schemas.topics import Role
from evictd_schemas.values.eviction import DEFAULT_RESPONDER


@pytest.fixture(autouse=True)
def restore_logging() -> Iterator[None]:
    root, configuration = logging.getLogger(), structlog.get_config()
    handlers, level = root.handlers[:], root.level
    yield
    root.handlers[:] = handlers
    root.setLevel(level)
    logging.getLogger("evictd.events").filters.clear()
    structlog.configure(**configuration)
    structlog.contextvars.clear_contextvars()


def start(monkeypatch: pytest.MonkeyPatch, choice: str) -> io.StringIO:
    monkeypatch.setenv(logs.LOG_FORMAT, choice)
    stream = io.StringIO()
    logs.configure(worker="all", node="edge", stream=stream)
    return stream


def log_event(
    node: str, reason: str, message: str, time: datetime | None = None, **details: object
) -> None:
    event = emit(
        DEFINITIONS[reason](message=message, **details),
        node=node,
        worker=Role.CONTROLLER,
        time=time or datetime.now(UTC),
        about="",
        transition="",
    ).event
    extra = {"evictd_event": event, "evictd_node": node}
    logging.getLogger("evictd.events").info("%s on %s: %s", reason, node, message, extra=extra)


def test_text_has_one_plain_line_per_event(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = start(monkeypatch, "text")
    log_event("edge", "WishAnswered", "shop/web is on hold\nforged")
    log_event("edge", "ResponderActive", "routine", responder=DEFAULT_RESPONDER)
    log_event("demo-7", "SystemOOM", "killed")
    log_event("demo-7", "OOMKillLoop", "killed")
    structlog.get_logger().warning("cannot connect", problem="refused", broker="mqtt://a:secret@b")

    lines = [line.split(" ", 1) for line in stream.getvalue().splitlines()]
    assert all(re.fullmatch(r"[\d-]{10}T[\d:]{8}Z", time) for time, _ in lines)
    assert [text for _, text in lines[:2]] == [
        r"INFO    Operator command: shop/web is on hold\nforged",
        "INFO    Killed by the kernel on demo-7: killed",
    ]
    assert lines[2][1].startswith("WARNING cannot connect: refused (broker: mqtt://")
    assert "secret" not in stream.getvalue()


def test_json_is_the_default_and_has_a_fixed_key_order(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = start(monkeypatch, "")
    log_event("edge", "ResponderActive", "routine", responder=DEFAULT_RESPONDER)
    structlog.get_logger().info("connected", zone=1, broker="b")

    first, second = map(json.loads, stream.getvalue().splitlines())
    assert list(first) == ["timestamp", "level", "worker", "node", "event"]
    assert first["event"] == "ResponderActive on edge: routine"
    assert list(second) == [*first, "broker", "zone"]


def test_repeated_event_has_its_own_time(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = start(monkeypatch, "text")
    log_event("edge", "Evicted", "low memory", datetime(2020, 1, 2, 3, 4, 5, tzinfo=UTC))
    line = stream.getvalue()
    assert line.endswith(" Evicted at 2020-01-02T03:04:05Z, before evictd started: low memory\n")


def test_unknown_format_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    line = start(monkeypatch, "pretty").getvalue()
    assert line.endswith("WARNING EVICTD_LOG_FORMAT=pretty is neither text nor json; using text\n")
