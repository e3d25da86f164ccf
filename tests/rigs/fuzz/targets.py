"""The fuzzed parsers and their seed inputs. Any exception that leaves a target is a bug."""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

from evictd.bus import Delivery
from evictd.bus.retained_loss_detection import read_revision
from evictd.config import load_text, rules_of
from evictd.core.compiled_config import ControllerRules
from evictd.core.errors import InputError
from evictd.core.signals import quantities, threshold_settings
from evictd.core.time import Now
from evictd.framework.decoder import MessageDecoder
from evictd.messages.validation.decoding import Decoded
from evictd.messages.validation.hand_published_samples import complete
from evictd.messages.validation.problem import Problem
from evictd.workers.controller.message_routing import MessageRouter
from evictd.workers.evictor.message_validation import validate_message as validate_for_evictor
from evictd.workers.responder.service import validate_message as validate_for_responder
from evictd_schemas import Event, Observation, topics

ROOT = Path(__file__).parents[3]
OBSERVATION = Observation(node="edge-7", time=datetime(2026, 11, 30, 8, tzinfo=UTC), signals={})
NOW = Now(boot_seconds=1.0, utc=OBSERVATION.time)


def parse_quantity(data: bytes) -> None:
    """Parse a quantity, duration or threshold. A formatted quantity must keep its value."""
    text = data.decode(errors="surrogateescape")
    threshold_settings.parse_threshold_value(text)
    threshold_settings.parse_host_threshold(text)
    threshold_settings.parse_minimum_reclaim(text)
    threshold_settings.parse_grace_period(text, days=True)
    quantities.fractional_bytes_problem(text)
    try:
        quantity = quantities.parse_quantity(text)
    except InputError:
        return
    if quantity.value is not None:
        assert quantities.parse_quantity(quantity.text).exact == quantity.exact


def read_quantity_seeds() -> list[bytes]:
    return b"500Mi -1.5e3 512m 8Ei 10% 0x1p-2% nan% 1h1.5m30s 2w min(max(5%,100Mi),4Gi)".split()


def parse_config(data: bytes) -> None:
    """Load a file in evictd's or a kubelet's format. A valid one must also compile."""
    configuration = None
    with suppress(InputError):
        configuration = load_text(data.decode(errors="replace"), "evictd.yaml").configuration
    if configuration is not None:
        rules_of(configuration, OBSERVATION.node)


def read_config_seeds() -> Iterator[bytes]:
    for page in sorted(ROOT.glob("docs/**/*.md")):
        yield from re.findall(rb"```yaml\n(.*?)```", page.read_bytes(), re.DOTALL)
    for directory in ("configuration", "kubelet"):
        files = sorted((ROOT / "tests" / "fixtures" / directory).rglob("*.*"))
        yield from (file.read_bytes() for file in files)


class _Worker:
    """The clock, publisher and validators of a `MessageDecoder`."""

    def now(self) -> Now:
        return NOW

    def emit(self, _topic: str, event: Event) -> None:
        assert len(msgspec.json.encode(event)) <= topics.PAYLOAD_BYTES_MAX

    def complete(self, decoded: Decoded) -> Decoded:
        return replace(decoded, message=complete(decoded, OBSERVATION, (), NOW.utc))

    def validate(self, topic: topics.ParsedTopic[Any], message: Any) -> Sequence[Problem]:
        return (
            *MessageRouter({}).validate(ControllerRules(node=topic.node), topic, message, NOW),
            *validate_for_evictor(topic.node, message),
            *validate_for_responder(topic, message),
        )


def parse_message(data: bytes) -> None:
    """Decode a topic line and a payload. An accepted message must survive encoding."""
    line, _, payload = data.partition(b"\n")
    delivery = Delivery(topic=line.decode(errors="replace"), payload=payload)
    if (topic := topics.parse(delivery.topic)) is None:
        return
    read_revision(topic, payload)
    worker: Any = _Worker()
    role = topic.kind.validator or topics.Role.CONTROLLER
    decoded = MessageDecoder(role, worker, worker, worker.validate, worker.complete).open(delivery)
    if decoded is not None and decoded.message is not None:
        msgspec.json.decode(msgspec.json.encode(decoded.message), type=topic.kind.message)


def read_message_seeds() -> Iterator[bytes]:
    for file in sorted(ROOT.glob("schemas/examples/*.json")):
        for example in json.loads(file.read_text())["takes"]:
            yield f"{example['topic']}\n{json.dumps(example['payload'])}".encode()
    shorthand = {
        "signals": {"memory.available": {"available": "400Mi", "capacity": "4Gi"}},
        "pods": [{"namespace": "shop", "name": "web", "requests": {"cpu": "250m"}}],
    }
    yield f"{topics.OBSERVATION.at(OBSERVATION.node)}\n{json.dumps(shorthand)}".encode()


TARGETS = {
    "quantity": (parse_quantity, read_quantity_seeds),
    "config": (parse_config, read_config_seeds),
    "message": (parse_message, read_message_seeds),
}
