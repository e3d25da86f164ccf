"""Write and read recordings of bus traffic.

A recording is a JSON Lines file: a header with the configuration (without credentials), followed by
one line per message with its topic, payload and time of receipt on the wall and boot clocks.
"""

from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from pathlib import Path

import msgspec
from msgspec import Raw, Struct, field

from evictd.bus import Delivery, RetainedSnapshot
from evictd.config.credential_redaction import redact_for_export
from evictd.core import structs
from evictd.core.errors import InputError
from evictd.messages.validation.decoding import is_json_object
from evictd.system.clock import Clock
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import topics
from evictd_schemas.common import Timestamp
from evictd_schemas.configuration import Configuration

FORMAT_VERSION = 1
"""Increment this whenever the recording format changes."""
RULES_REVISION = 7
"""Increment this whenever the same configuration and inputs can lead to different decisions."""
CLEARED = Raw(b"null")
"""Represents an empty MQTT payload, which clears a retained topic."""
BUFFERED_MESSAGES_MAX = 100_000
"""Limit on unwritten messages. Further messages are dropped and counted."""


class RecordingHeader(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The first line of a recording: format version, evictd version, time and configuration.

    `rules_revision` is the version of the eviction logic. Release 0.1.0 did not write it.
    """

    recording: int
    version: str
    time: Timestamp
    configuration: Configuration = Configuration()
    rules_revision: int = 1


class RecordedMessage(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """An MQTT message and the time at which it was received.

    A payload that is not a JSON object is stored in `base64`; otherwise a null `payload` means that
    the topic was cleared. `is_retained` marks messages from the retained snapshot.
    """

    time: Timestamp
    boot_seconds: float
    topic: str
    payload: Raw = CLEARED
    base64: str | None = None
    is_retained: bool = field(name="listed", default=False)

    @property
    def content(self) -> bytes:
        """The MQTT payload as bytes."""
        if self.base64 is not None:
            return b64decode(self.base64)
        return b"" if self.payload == CLEARED else bytes(self.payload)


class Recording(Struct, frozen=True, kw_only=True):
    """A parsed recording file: its header and messages."""

    header: RecordingHeader
    lines: tuple[RecordedMessage, ...]


class Recorder:
    """A bus listener that buffers messages for the caller to write to a recording."""

    def __init__(self, clock: Clock, node: str = "+") -> None:
        self._clock = clock
        self._node = node
        self.waiting: deque[RecordedMessage] = deque()
        self.dropped = 0
        self.complete = False
        """Whether the retained message snapshot has been received."""

    @property
    def filters(self) -> Sequence[str]:
        """The topic filter for all messages of the selected node, or of all nodes."""
        return (f"{topics.ROOT}/{self._node}/#",)

    def deliver(self, delivery: Delivery) -> None:
        """Buffer a message, or count it as dropped if the buffer is full."""
        if len(self.waiting) >= BUFFERED_MESSAGES_MAX:
            self.dropped += 1
            return
        now = self._clock.now()
        self.waiting.append(to_recorded_message(delivery, now.utc, now.boot_seconds))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:  # noqa: ARG002 - Listener interface
        """Note that the broker has finished sending its retained messages."""
        self.complete = True

    def take(self) -> bytes:
        """Empty the buffer and return its messages as JSON Lines."""
        lines = [self.waiting.popleft() for _ in range(len(self.waiting))]
        return b"".join(msgspec.json.encode(line) + b"\n" for line in lines)


def encode_header(configuration: Configuration, version: str, time: datetime) -> bytes:
    """Encode a recording's first line, with credentials removed from the configuration."""
    public = redact_for_export(configuration)
    header = RecordingHeader(
        recording=FORMAT_VERSION,
        version=version,
        time=time,
        configuration=public,
        rules_revision=RULES_REVISION,
    )
    return msgspec.json.encode(header) + b"\n"


def to_recorded_message(delivery: Delivery, time: datetime, boot_seconds: float) -> RecordedMessage:
    """Convert a bus delivery and its time of receipt to a recording entry."""
    line = RecordedMessage(
        time=time, boot_seconds=boot_seconds, topic=delivery.topic, is_retained=delivery.is_retained
    )
    if not delivery.payload:
        return line
    if not is_json_object(delivery.payload):
        return structs.replace(line, base64=b64encode(delivery.payload).decode())
    one_line = b" ".join(delivery.payload.splitlines())
    return structs.replace(line, payload=Raw(one_line))


def read_recording(file: Path) -> Recording:
    """Read a recording file. Raises `InputError` if it is unreadable or has an invalid line."""
    try:
        with file.open("rb") as stream:
            return parse_recording(stream, str(file))
    except OSError as error:
        raise InputError(f"cannot read {file}: {error.strerror}") from error


def parse_recording(lines: Iterable[bytes], source: str) -> Recording:
    """Parse the lines of a recording. `source` names the file in error messages."""
    numbered = _number_lines(lines)
    number, first = next(numbered, (1, b""))
    header = _decode_line(first, RecordingHeader, source, number)
    if header.recording != FORMAT_VERSION:
        raise InputError(
            f"{source}:1: unsupported format {header.recording}; expected {FORMAT_VERSION}"
        )
    return Recording(
        header=header,
        lines=tuple(
            _decode_line(text, RecordedMessage, source, number) for number, text in numbered
        ),
    )


def _number_lines(lines: Iterable[bytes]) -> Iterator[tuple[int, bytes]]:
    """Number the lines, skipping blank ones and a last line that a crash truncated."""
    for number, text in enumerate(lines, start=1):
        if text.strip() and (text.endswith(b"\n") or is_json_object(text)):
            yield number, text


def _decode_line[T](text: bytes, kind: type[T], source: str, number: int) -> T:
    try:
        return msgspec.json.decode(text, type=kind)
    except DECODE_ERRORS as error:
        description = "recording" if kind is RecordingHeader else "recorded message"
        raise InputError(f"{source}:{number}: invalid {description}: {error}") from error
