"""Validate the `responders` section, and derive its registrations and topics."""

from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

from evictd.config.errors import Note, validate_entry_names
from evictd.config.validation.commands import command_problems
from evictd.core.protocol.topic_templates import TopicPair, can_overlap, template_problem
from evictd.core.text.redaction import ambiguous_login_problem
from evictd.rules.eviction_requests.validation import registration_problems
from evictd_schemas import LabelSelector, Registration
from evictd_schemas.configuration import Configuration, ConfiguredResponder
from evictd_schemas.values.worker_status import PresenceStatus

RESPONDERS_MAX = 100
"""Bounded because each configured responder opens its own broker connection."""
ANSWER_LEVEL = "answer"
"""The topic level appended to `topic` to form the default `answerTopic`."""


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
    """Explain why a webhook URL is invalid, or return None.

    The URL may be secret and is not quoted.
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
    if entry.undo and not (entry.exec or entry.command):
        yield ("undo",), "needs exec or command; a webhook or topic gets a Canceled notice instead"
    for key, arguments in (("exec", entry.exec), ("command", entry.command), ("undo", entry.undo)):
        for fault in command_problems(arguments, "[redis-cli, save]") if arguments else ():
            yield (key,), fault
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
    """Reject reply topics that overlap request topics, as a replier could forge requests."""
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
