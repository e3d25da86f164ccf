"""Name the topic that a misaddressed message was probably meant for."""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from evictd.core.text.spelling import find_closest
from evictd.messages.validation.misspelled_safety_fields import normalize_key
from evictd_schemas import topics
from evictd_schemas.topics import ROOT, ParsedTopic, Topic

SIMILARITY = 0.8
"""From this `difflib` ratio on, a topic level counts as a misspelling of a word."""

_WORDS: Mapping[Topic[Any], str] = {
    topics.OBSERVATION: "observation conditions nodeconditions pressure memorypressure diskpressure"
    " pidpressure signals metrics stats status summary sample node pods workloads memory usage",
    topics.REQUEST: "evictionrequests requests evictions evict drain withdraw withdrawal cancel",
    topics.REPORT: "reports heartbeat progress response",
    topics.REGISTRATION: "responders registration register",
    topics.OPERATOR_COMMAND: "wishes wish holds restore forget commands",
}
"""By input topic, the words that a sender might use in its place."""
_KIND_BY_WORD = {word: kind for kind, words in _WORDS.items() for word in words.split()}
_PURPOSES: Mapping[Topic[Any], str] = {
    topics.OBSERVATION: "report signals and workloads",
    topics.REQUEST: "request or withdraw an eviction",
    topics.REPORT: "report a responder's progress",
    topics.OPERATOR_COMMAND: "hold evictions or restore a workload",
}
_INPUTS_BY_OUTPUT: Mapping[Topic[Any], tuple[Topic[Any], ...]] = {
    topics.PRESSURE: (topics.OBSERVATION,),
    topics.REQUEST: (topics.OPERATOR_COMMAND,),  # one of evictd's own
    topics.DISK: (topics.OBSERVATION,),
    topics.DECISION: (topics.OBSERVATION, topics.REQUEST),
    topics.REQUEST_STATUS: (topics.REQUEST,),
    topics.EVICTION: (topics.REQUEST, topics.REPORT),
    topics.STOPPED: (topics.REQUEST, topics.OPERATOR_COMMAND),
}
"""For each topic that only evictd writes, the input topics that influence it."""


def explain_output_topic(parsed: ParsedTopic[Any]) -> str:
    """Say that a topic is evictd's own, and where a client can publish instead."""
    inputs = _INPUTS_BY_OUTPUT.get(parsed.kind, (topics.OPERATOR_COMMAND,))
    remedies = (_describe_input(kind, parsed) for kind in inputs)
    return "; ".join(("only evictd writes this topic", *remedies))


def _describe_input(kind: Topic[Any], used: ParsedTopic[Any]) -> str:
    path = kind.path
    if used.kind is topics.REQUEST_STATUS:
        path = path.format(**used.names)
    return f"to {_PURPOSES[kind]}, publish to {ROOT}/{used.node}/{path}"


@lru_cache(maxsize=100)
def explain_unknown_topic(topic: str) -> str:
    """Suggest the input topic that an unknown one resembles, or else list them."""
    levels = [normalize_key(level) for level in topic.split("/")]
    # A topic is `evictd/v1/NODE/WORD/...`, so the word is expected at index 3.
    word = _find_word(levels[3:4]) or _find_word(levels[2:3])  # The node may be left out.
    if word is None or _KIND_BY_WORD[word] is topics.OBSERVATION:
        # In a path of the Kubernetes API, such as pods/web/eviction, the action comes last.
        word = _find_word(levels[4:][-1:]) or word

    if word is not None:
        kinds = [_KIND_BY_WORD[word]]
        if word == "evictions" and len(levels) > 6 and _find_word(levels[-1:]) != word:
            kinds.insert(0, topics.REPORT)  # The topic is below an Eviction.
        paths = " or ".join(f"{ROOT}/{{node}}/{kind.path}" for kind in kinds)
        return f"unknown topic; did you mean {paths}?"
    paths = ", ".join(kind.path for kind in _WORDS)
    return f"unknown topic; below {ROOT}/{{node}}/, publish to one of {paths}"


def _find_word(levels: list[str]) -> str | None:
    """Return the known word that a topic level resembles. `levels` has at most one."""
    return find_closest("".join(levels), _KIND_BY_WORD, SIMILARITY)
