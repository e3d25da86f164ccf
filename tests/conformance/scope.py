"""Decide which vector cases count as product conformance.

A case counts if its result comes from code that a running node or `evictd admit` calls. The others
still run, with the `reference_only` marker.
"""

from tests.conformance.cases import Case
from tests.conformance.kubelet_reference import is_split_on_one_device

REFERENCE_FILES = {
    # Implemented only for these tests.
    "effective_grace",
    "notifier_refresh",
    "14-eviction-status",
    "16-first-status-write-hardening",
    # Called only by the simulator.
    "cleanup_wait",
    "memcg_threshold",
}

UPSTREAM_POLICY_CASES = {
    "13-object-admission::Eviction/create/object-name-bad",
    "13-object-admission::Eviction/create/pod-name-upper-case",
    "13-object-admission::EvictionRequest/create/object-name-bad",
    "13-object-admission::EvictionRequest/create/pod-name-upper-case",
    "19-scenarios::all-responders-complete-but-pod-lives",
    "19-scenarios::everyone-silent",
    "19-scenarios::single-requester-cancels-a-chain",
    "19-scenarios::two-requesters-one-withdraws",
}
"""Cases that pass with the `UPSTREAM` controller policy but not with the one that evictd runs."""


def is_reference_only(case: Case) -> bool:
    """Return whether the case depends on code that a running node never calls."""
    given = case.given
    match case.file:
        case "cli_flags":
            # The adapter handles the flag's initial value and missing separators.
            excluded = bool(given["initial"]) or "error" in case.expect
        case "image_fs_detection":
            excluded = is_split_on_one_device(given)
        case "node_conditions":
            excluded = case.operation == "has_condition"
        case "pod_requests" | "qos_class":
            # evictd never disables pod-level resources.
            excluded = not given.get("pod_level_resources_enabled", True)
        case "13-object-admission":
            # evictd validates new objects and request updates. It does not validate status
            # writes, or check declared responders against a scheduling group.
            is_request_update = (given["object"], given["verb"]) == ("EvictionRequest", "update")
            has_group = (given.get("new") or {}).get("schedulingGroup") is not None
            excluded = has_group or not (given["verb"] == "create" or is_request_update)
        case "17-imperative-utils":
            excluded = case.operation in ("labelChanged", "copyStatus", "lastAttempts")
        case "18-imperative-sync":
            # The built-in responder times its retries itself and passes no last attempt.
            excluded = given.get("lastAttempt") is not None
        case _:
            excluded = case.file in REFERENCE_FILES
    return excluded or case.id in UPSTREAM_POLICY_CASES
