"""Explain which parts of a valid, hand-written request or report have no effect.

A message is hand-written if a person or a script has published it without evictd's commands or
libraries. The controller publishes these explanations as events.
"""

from collections.abc import Iterator

from evictd_schemas import EvictionRequestSpec, Report, topics
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, RequestType

LISTED_REQUESTS_MAX = 3


def describe_unused_terms(spec: EvictionRequestSpec) -> Iterator[str]:
    """Describe the fields of a request that do not apply to its type."""
    if spec.deadline_seconds is not None and spec.type == RequestType.SOFT:
        yield (
            "spec.deadlineSeconds has no effect on a Soft request;"
            f" set spec.type to {RequestType.SOFT_WITH_DEADLINE}"
        )


def describe_unused_results(responder: str, report: Report) -> Iterator[str]:
    """Describe the fields of a report that look like a result, but do not end the work."""
    if report.failed and report.completion_time is None:
        yield "failed has no effect without completionTime, so the responder stays Active; set both"
    flags = {
        "targetGone": report.target_gone,
        "restarting": report.restarting,
        "oomKilled": report.oom_killed,
        "killed": report.killed,
        "skipsRestore": report.skips_restore,
    }
    for name, is_set in flags.items():
        if is_set and responder != DEFAULT_RESPONDER:
            yield f"{name} counts only from the built-in responder; to finish, set completionTime"


def explain_repeated_report(report: Report) -> str:
    """Explain a report that cannot be told from a second delivery of the previous one."""
    alternative = ", or change message" if report.heartbeat_time is None else ""
    return (
        "the report is identical to the previous one, so it is not a heartbeat;"
        f" set heartbeatTime to the current time{alternative}"
    )


def explain_missing_pod_list(node: str) -> str:
    """Explain a request for a node that has never listed its pods."""
    return (
        f"the request waits for an observation that lists the pods of node {node};"
        f" publish one to {topics.OBSERVATION.at(node)}"
    )


def explain_missing_responder(node: str) -> str:
    """Explain an Eviction that has reached the built-in responder, whose worker is not there."""
    return (
        f"the Eviction needs {DEFAULT_RESPONDER} to stop the workload, but node {node} has no"
        " connected responder worker; run `evictd run responder` there, or your own replacement"
    )


def explain_missed_withdrawal(active_topics: list[str]) -> str:
    """Explain a withdrawal on a topic without a request, given the requests that continue."""
    listed = " and ".join(active_topics[:LISTED_REQUESTS_MAX])
    return (
        "there is no request to withdraw on this topic, so the eviction continues;"
        f" publish the withdrawal to {listed}"
    )
