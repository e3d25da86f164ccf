"""The phrases that the notifications about several kinds of event share."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from evictd.core.signals.data_disks import describe_mount_point
from evictd.core.signals.names import MEMORY_AVAILABLE, resource_of
from evictd.core.signals.quantities import format_rounded, format_with_unit
from evictd.core.text.causes import OUTSIDE_NAME, format_amount
from evictd.core.text.formatting import NAMES_MAX, format_period, join_names
from evictd.core.text.plain_words import PRESSURE_PHRASES
from evictd.core.workload_rules.classification import COVERED_AUTOMATICALLY
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.definition import EventData

RUNNING_AGAIN = "It is running again."
PRESSURE_ENDED = "The pressure has ended since."


@dataclass(frozen=True, kw_only=True)
class Subject:
    """The workload that an event is about, and the event's `time`.

    `name` is its `namespace/name`. `label` is what a notification calls it: the same, or "a
    container of IMAGE" if the name was generated. Both are empty if the event is about the whole
    node.
    """

    name: str
    label: str
    time: datetime

    def __str__(self) -> str:
        return self.label or "a workload"


def capitalize(text: str) -> str:
    """Start with a capital letter, unless the first word is a name or a command."""
    word = text.partition(" ")[0].rstrip(",")
    is_plain = word.isalpha() and word.islower() and word != "evictd"
    return text[0].upper() + text[1:] if is_plain else text


def join_sentences(*clauses: str) -> str:
    """Make a sentence of each clause that is not empty."""
    texts = filter(None, map(str.strip, clauses))
    return " ".join(capitalize(text) + ("" if text.endswith(".") else ".") for text in texts)


def quote_message(data: EventData, preferred: str = "") -> str:
    """Return the `preferred` clause as a sentence, or else the event's message as it is."""
    text = data.message.strip()
    return join_sentences(preferred) or text + ("." if text[-1:] not in ".!?" else "")


def join_sorted(names: Iterable[str]) -> str:
    """List the distinct names alphabetically, as a sentence does."""
    return join_names(sorted(set(names)), NAMES_MAX)


def describe_low_resource(signal: str) -> str:
    """Return a clause such as "memory ran low"; empty if the signal measures no resource."""
    resource = resource_of(signal)
    return "" if resource is None else PRESSURE_PHRASES[resource] + describe_mount_point(signal)


def describe_growth(signal: str, growth: CauseGrowth, subject: Subject) -> str:
    """Return a clause such as "it grew from 165Mi to 1Gi in 22 s"."""
    is_own = bool(growth.workload) and growth.workload == subject.name
    name = "it" if is_own else growth.workload or OUTSIDE_NAME
    if growth.program:
        name = f"one {growth.program} process" + ("" if is_own else f" in {growth.workload}")
    if growth.restart_above is not None:
        amounts = (growth.amount, growth.restart_above)
        usage, level = (format_amount(MEMORY_AVAILABLE, amount) for amount in amounts)
        return f"{name} reached {usage}, above its restartAbove of {level}"
    period = f" in {format_period(growth.seconds)}" if growth.seconds else ""
    if growth.before is None:
        return f"{name} wrote {format_with_unit(signal, growth.amount)}{period}"
    before = format_rounded(signal, growth.before) if growth.before else "0"
    text = f"{name} grew from {before} to {format_amount(signal, growth.amount)}{period}"
    if growth.replicas:
        total = format_amount(signal, growth.service_growth)
        text += f" (one of {growth.replicas} replicas that gained {total} together)"
    return text


def describe_cause(
    signal: str, growth: CauseGrowth | None, subject: Subject, verb: str = "evicted"
) -> str:
    """Say why the subject was chosen: the growth and its effect, or else the pressure alone."""
    pressure = describe_low_resource(signal)
    if growth is None:
        return f"{pressure}, and it ranked first for eviction" if pressure else ""
    effect = f"{growth.starved} was starved of memory" if growth.starved else pressure
    text = ", and ".join(filter(None, (describe_growth(signal, growth, subject), effect)))
    if growth.workload != subject.name:
        return f"it was {verb} when {text}"
    return f"{text}. It is {COVERED_AUTOMATICALLY}" if growth.is_automatic else text
