"""Validate and compile the budgets, responders, systemd, reclaim and workloads sections."""

import re
from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

import msgspec

from evictd.config.errors import KeyPath, Note, validate_entry_names
from evictd.config.profiles import bytes_of, profile_of, seconds_of
from evictd.config.threshold_errors import describe_invalid_duration, suggest_quantity
from evictd.core.compiled_config import Budget, Portion
from evictd.core.protocol.constants import PresenceStatus
from evictd.core.reclaim_restore_and_pause_types import PRIORITIES, EvictionAction, parse_priority
from evictd.core.redaction import ambiguous_login_problem
from evictd.core.signals.quantities import MEBIBYTE, fractional_bytes_problem
from evictd.core.topic_templates import TopicPair, can_overlap, template_problem
from evictd.core.validation.messages import declared_responder_problems, registration_problems
from evictd_schemas import LabelSelector, Registration
from evictd_schemas.configuration import Budget as Written
from evictd_schemas.configuration import Configuration, ConfiguredResponder, Workload
from evictd_schemas.sources import SystemdSource
from evictd_schemas.topics import segment_problem

BUDGETS_MAX = 100
"""Bounded because every budget is checked before a workload is stopped."""
BUDGET_COUNT_MAX = 10_000
"""The largest count in a budget, which is more workloads than one host runs."""
BUDGET_AMOUNT = re.compile(r"([0-9]{1,6})(%?)")
ALL_WORKLOADS = Portion(amount=100, is_percent=True)
BLOCKS_ALL_EVICTIONS = "blocks every eviction of these workloads except for node pressure"


RESPONDERS_MAX = 100
"""Bounded because each configured responder opens its own broker connection."""
ANSWER_LEVEL = "answer"
"""The topic level appended to `topic` to form the default `answerTopic`."""

SERVICE = ".service"
SCOPE = ".scope"
SLICE = ".slice"
UNIT_SUFFIXES = frozenset(
    {
        SERVICE,
        SCOPE,
        SLICE,
        ".socket",
        ".target",
        ".timer",
        ".mount",
        ".automount",
        ".swap",
        ".path",
        ".device",
    }
)
"""The systemd unit types. As with `systemctl`, a unit name without one means a service."""

RECLAIM_DURATION_KEYS = ("unusedFor", "minimumAge", "exitedFor")
RECLAIM_AGE_WARNING_SECONDS = 86_400.0
"""Shorter reclaim ages cause a warning, because a nightly job appears unused for a day."""
LOG_SIZE_WARNING_BYTES = 1 << 20
"""Truncating smaller logs causes a warning: it loses diagnostics and frees little space."""

DEPENDENCY_NAME = re.compile(r"[^/\s]+(/[^/\s]+)?")
"""Matches a `dependsOn` item: `name` or `namespace/name`."""


def compile_budgets(configuration: Configuration) -> tuple[Budget, ...]:
    """Compile the disruption budgets. The configuration must have passed `validate_budgets`."""
    return tuple(
        Budget(
            name=entry.name,
            namespace=entry.namespace,
            match_labels=entry.selector.match_labels,
            minimum_available=_parse_portion(entry.min_available),
            maximum_unavailable=_parse_portion(entry.max_unavailable),
        )
        for entry in configuration.budgets
    )


def validate_budgets(configuration: Configuration) -> Iterator[Note]:
    """Yield the errors in the `budgets` section."""
    entries = configuration.budgets
    yield from validate_entry_names("budgets", [entry.name for entry in entries], BUDGETS_MAX)
    for index, entry in enumerate(entries):
        for key, text in _validate_budget(entry):
            yield ("budgets", index, *key), text


def warn_about_budgets(configuration: Configuration) -> Iterator[Note]:
    """Yield a warning for each budget that never allows an eviction."""
    for index, entry in enumerate(configuration.budgets):
        minimum, maximum = (
            _parse_portion(entry.min_available),
            _parse_portion(entry.max_unavailable),
        )
        if minimum is not None and minimum == ALL_WORKLOADS:
            yield ("budgets", index, "minAvailable"), f"{minimum} {BLOCKS_ALL_EVICTIONS}"
        if maximum is not None and maximum.amount == 0:
            yield ("budgets", index, "maxUnavailable"), f"{maximum} {BLOCKS_ALL_EVICTIONS}"


def _validate_budget(entry: Written) -> Iterator[Note]:
    if (problem := segment_problem(entry.name)) is not None:
        yield ("name",), f"{entry.name!r} is not a valid name: {problem}"
    namespace = entry.namespace
    if namespace is not None and (problem := segment_problem(namespace)) is not None:
        yield ("namespace",), f"{namespace!r} is not a valid namespace: {problem}"
    limits = {"minAvailable": entry.min_available, "maxUnavailable": entry.max_unavailable}
    amounts = {key: value for key, value in limits.items() if value is not None}
    if len(amounts) != 1:
        yield (), "needs exactly one of minAvailable and maxUnavailable"
    for key, value in amounts.items():
        if _parse_portion(value) is None:
            yield (
                (key,),
                f"{str(value)!r} is neither a number up to {BUDGET_COUNT_MAX} nor a percentage",
            )


def _parse_portion(value: int | str | None) -> Portion | None:
    """Parse a budget's count or percentage. Return None if it is absent or invalid."""
    match = None if value is None else BUDGET_AMOUNT.fullmatch(str(value))
    if match is None:
        return None
    portion = Portion(amount=int(match[1]), is_percent=bool(match[2]))
    return portion if portion.amount <= (100 if portion.is_percent else BUDGET_COUNT_MAX) else None


def size_problem(text: str) -> str | None:
    """Explain why the text is not a usable size, or return None."""
    amount = bytes_of(text)
    # Kubernetes reads a bare suffix as zero. It is what `${UNSET}Mi` leaves in a template.
    if amount is None or not re.search("[0-9]", text):
        return f"{text!r} is not a valid quantity{suggest_quantity(text)}"
    return "must not be negative" if amount < 0 else fractional_bytes_problem(text)


def validate_responders(configuration: Configuration) -> Iterator[Note]:
    """Yield the errors in the `responders` section."""
    entries = configuration.responders
    yield from validate_entry_names("responders", [entry.name for entry in entries], RESPONDERS_MAX)
    for index, entry in enumerate(entries):
        for key, text in _validate_responder(entry):
            yield ("responders", index, *key), text
        if entry.exec and (problem := exec_problem(configuration)) is not None:
            yield ("responders", index, "exec"), problem
        runs_in_pod = entry.exec and configuration.sources.runtimes.kubernetes.enabled
        if entry.container is not None and not runs_in_pod:
            yield ("responders", index, "container"), "needs exec and Kubernetes; remove it"
        elif entry.container == "":
            yield ("responders", index, "container"), "must not be empty"
    yield from _validate_topic_overlap(entries)


def exec_problem(configuration: Configuration) -> str | None:
    """Explain why `exec` responders cannot run with this configuration, or return None."""
    kubernetes = configuration.sources.runtimes.kubernetes
    if not kubernetes.enabled or kubernetes.allow_exec:
        return None
    return (
        "needs pods/exec on Kubernetes; set the chart's allowExec, or grant get and create on "
        "pods/exec and set sources.runtimes.kubernetes.allowExec"
    )


def build_registration(entry: ConfiguredResponder) -> Registration:
    """Build the MQTT message that announces a configured responder's priority and selector."""
    labels = {} if entry.selector is None else entry.selector.match_labels
    return Registration(
        status=PresenceStatus.READY,
        priority=entry.priority,
        selector=LabelSelector(match_labels=labels),
        namespaces=entry.namespaces,
        supports_dry_run=entry.supports_dry_run,
    )


def webhook_problem(url: str) -> str | None:
    """Explain why a webhook URL is invalid, or return None. The URL may be secret and is not
    quoted.
    """
    try:
        parts = urlsplit(url)
        has_address = bool(parts.hostname) and parts.port != 0
    except ValueError:
        has_address = False
    if not url.startswith(("http://", "https://")):
        return "must start with http:// or https://"
    if (problem := ambiguous_login_problem(url)) is not None:
        return problem
    return None if has_address else "has no host or an invalid port"


def responder_topics(entry: ConfiguredResponder) -> TopicPair | None:
    """Return a responder's request and reply topic templates, or None if it has no `topic`."""
    if entry.topic is None:
        return None
    answer = f"{entry.topic}/{ANSWER_LEVEL}" if entry.answer_topic is None else entry.answer_topic
    return TopicPair(question=entry.topic, answer=answer)


def _validate_responder(entry: ConfiguredResponder) -> Iterator[Note]:
    for problem in registration_problems(entry.name, build_registration(entry)):
        key = {"topic": "name", "selector.matchLabels": "selector"}.get(
            problem.field, problem.field
        )
        yield (key,), problem.reason
    actions = (
        bool(entry.exec),
        bool(entry.command),
        entry.webhook is not None,
        entry.topic is not None,
    )
    if sum(actions) != 1:
        yield (), "needs exactly one of exec, command, webhook and topic"
    for key, arguments in (("exec", entry.exec), ("command", entry.command)):
        if arguments and not arguments[0].strip():
            yield (key,), "the first item must name a program, as in [redis-cli, save]"
        if any("\0" in argument for argument in arguments):
            yield (key,), "must not contain a NUL character"
    if entry.webhook is not None and (text := webhook_problem(entry.webhook)) is not None:
        yield ("webhook",), text
    if entry.timeout_seconds is not None and entry.timeout_seconds <= 0:
        yield ("timeoutSeconds",), "must be greater than 0"
    yield from _validate_topics(entry)


def _validate_topics(entry: ConfiguredResponder) -> Iterator[Note]:
    """Validate a responder's `topic` and `answerTopic` templates."""
    if entry.topic is None:
        if entry.answer_topic is not None:
            yield ("answerTopic",), "requires topic to be set"
        return
    for key, text in (("topic", entry.topic), ("answerTopic", entry.answer_topic)):
        if text is not None and (problem := template_problem(text)) is not None:
            yield (key,), f"{text!r} is not a valid topic template: {problem}"


def _validate_topic_overlap(entries: Sequence[ConfiguredResponder]) -> Iterator[Note]:
    """Reject reply topics that overlap request topics, since a replier could then forge
    requests.
    """
    pairs = {
        index: topics for index, item in enumerate(entries) if (topics := responder_topics(item))
    }
    for index, pair in pairs.items():
        key = "topic" if entries[index].answer_topic is None else "answerTopic"
        for other, other_pair in pairs.items():
            if can_overlap(pair.answer, other_pair.question):
                text = (
                    f"the answer topic {pair.answer!r} overlaps the topic "
                    f"{other_pair.question!r} of responders[{other}]; change the first level "
                    "of one of them"
                )
                yield ("responders", index, key), text


def add_unit_suffix(pattern: str, kind: str) -> str:
    """Append the suffix `kind` unless the pattern already ends in a systemd unit type."""
    _, dot, end = pattern.rpartition(".")
    return pattern if dot + end in UNIT_SUFFIXES else pattern + kind


def unit_patterns(source: SystemdSource) -> tuple[str, ...]:
    """Return the configured systemd unit and slice patterns, each with its type suffix."""
    return (
        *(add_unit_suffix(pattern, SERVICE) for pattern in source.units),
        *(add_unit_suffix(pattern, SLICE) for pattern in source.slices),
    )


def validate_units(source: SystemdSource) -> Iterator[Note]:
    """Reject patterns that cannot name a systemd service, scope or slice."""
    path = ("sources", "runtimes", "systemd")
    for index, pattern in enumerate(source.units):
        if (text := _unit_pattern_problem(pattern, SERVICE, SCOPE)) is not None:
            yield (*path, "units", index), text
    for index, pattern in enumerate(source.slices):
        if (text := _unit_pattern_problem(pattern, SLICE)) is not None:
            yield (*path, "slices", index), text


def _unit_pattern_problem(pattern: str, *kinds: str) -> str | None:
    if not pattern or any(character.isspace() or character == "/" for character in pattern):
        return f"{pattern!r} is not a valid unit name or pattern"
    if add_unit_suffix(pattern, kinds[0]).endswith(kinds):
        return None
    hint = "; list it under slices instead" if pattern.endswith(SLICE) else ""
    return f"{pattern!r} is not a {' or '.join(kind[1:] for kind in kinds)}{hint}"


def validate_reclaim(configuration: Configuration) -> Iterator[Note]:
    """Reject invalid durations and sizes in the `reclaim` section."""
    for path, name, text in _list_reclaim_options(configuration):
        if name in (*RECLAIM_DURATION_KEYS, "gracePeriod"):
            yield from _validate_duration(path, text)
        elif name == "above" and (problem := size_problem(text)) is not None:
            yield path, problem


def warn_about_reclaim(configuration: Configuration) -> Iterator[Note]:
    """Warn about reclaim options that have no effect or could delete data that is still in use."""
    steps = msgspec.to_builtins(configuration.reclaim)
    invalid = {path for path, _ in validate_reclaim(configuration)}
    steps.pop("buildCache", None)  # always enabled, and a short age only slows builds down
    any_enabled = False
    for step, options in steps.items():
        if not options.get("enabled", False):
            if options:
                text = "has no effect unless you set enabled: true"
                yield ("reclaim", step), text
            continue
        any_enabled = True
        yield from (
            note for note in _warn_about_aggressive_reclaim(step, options) if note[0] not in invalid
        )
    if any_enabled and profile_of(configuration).reclaim_steps is None:
        name = profile_of(configuration).defaults.profile
        scope = " under pressure" if configuration.reclaim.unused_images.enabled else ""
        text = f"has no effect{scope} in profile {name}, which uses its own reclaim steps"
        yield ("reclaim",), text


def _warn_about_aggressive_reclaim(step: str, options: dict[str, object]) -> Iterator[Note]:
    for name, value in options.items():
        if (
            name in RECLAIM_DURATION_KEYS
            and (seconds_of(str(value)) or 0.0) < RECLAIM_AGE_WARNING_SECONDS
        ):
            text = f"{value} is less than a day and could remove what a nightly job needs"
            yield ("reclaim", step, name), text
        elif name == "above" and (bytes_of(str(value)) or 0) < LOG_SIZE_WARNING_BYTES:
            unit = f"; did you mean {value}Mi?" if str(value).isdigit() else ""
            yield ("reclaim", step, name), f"{value} would truncate even very small logs{unit}"


def _validate_duration(path: KeyPath, text: str) -> Iterator[Note]:
    seconds = seconds_of(text)
    if seconds is None:
        yield path, describe_invalid_duration(text)
    elif seconds < 0:
        yield path, "must not be negative"


def _list_reclaim_options(configuration: Configuration) -> Iterator[tuple[KeyPath, str, str]]:
    for step, options in msgspec.to_builtins(configuration.reclaim).items():
        for name, value in options.items():
            yield ("reclaim", step, name), name, str(value)


def validate_workloads(configuration: Configuration) -> Iterator[Note]:
    """Yield the errors in the `workloads` section."""
    for pattern, workload in configuration.workloads.items():
        for path, text in _validate_workload(workload):
            yield ("workloads", pattern, *path), text


def warn_about_workloads(configuration: Configuration) -> Iterator[Note]:
    """Warn about valid workload settings that are unlikely to have the intended effect."""
    has_webhook = any(responder.webhook is not None for responder in configuration.responders)
    for pattern, workload in configuration.workloads.items():
        path = ("workloads", pattern)
        if workload.action == EvictionAction.WEBHOOK.value and not has_webhook:
            text = "no responder has a webhook, so only a hard eviction stops this workload"
            yield (*path, "action"), text
        if workload.enable is False and workload.protect is False:
            yield (
                (*path, "protect"),
                "has no effect because enable: false already protects this workload",
            )
        for name, size in msgspec.to_builtins(workload.request or {}).items():
            if not size[-1:].isalpha() and 0 < (bytes_of(size) or 0) < MEBIBYTE:
                yield (*path, "request", name), f"is {size} bytes; did you mean {size}Mi?"


def _validate_workload(workload: Workload) -> Iterator[Note]:
    for problem in declared_responder_problems(workload.responders or (), None, field=""):
        yield ("responders",), f"{problem.field} {problem.reason}".lstrip()
    if workload.request is not None:
        for name, text in msgspec.to_builtins(workload.request).items():
            if (invalid := size_problem(text)) is not None:
                yield ("request", name), invalid
    if workload.priority is not None and not _is_priority(workload.priority):
        words = ", ".join(PRIORITIES)
        fault = f"is neither a whole number nor one of {words}"
        if str(workload.priority).lstrip("+-").isdecimal():
            fault = "is out of range; a priority must fit in 32 bits"
        yield ("priority",), f"{workload.priority!r} {fault}"
    if workload.group is not None and (reason := segment_problem(workload.group)) is not None:
        yield ("group",), f"{workload.group!r} is not a valid group name: {reason}"
    for index, name in enumerate(workload.depends_on or ()):
        if DEPENDENCY_NAME.fullmatch(name) is None:
            yield ("dependsOn", index), f"{name!r} is neither a name nor a namespace/name"


def _is_priority(value: int | str) -> bool:
    try:
        return -(2**31) <= parse_priority(value) < 2**31
    except ValueError:
        return False
