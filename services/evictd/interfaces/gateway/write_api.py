"""The endpoints for request, withdraw, hold and restore.

A *request* asks for a workload's eviction, and a withdrawal takes it back. A *hold* pauses
evictions and restores. A *restore* starts a workload that evictd has stopped. Each handler's
docstring is published in the OpenAPI document.
"""

from datetime import UTC, datetime
from functools import partial
from http import HTTPStatus

from evictd.app.gateway_token import allows_writes
from evictd.bus.broker.acl import GATEWAY
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.gateway.commands import build_command, end_holds
from evictd.interfaces.gateway.models import (
    AcceptedRequest,
    CommandResult,
    HoldQuery,
    NewHold,
    NewRequest,
    NewRestore,
    Removed,
)
from evictd.interfaces.gateway.read_api import check_readiness
from evictd.interfaces.gateway.routing import NODE_PATH, ApiError, Call, Route, field_errors
from evictd.interfaces.operations.eviction_requests import (
    RequestOptions,
    RequestWatcher,
    build_handle,
    describe_delay,
    format_progress,
    publish_request,
    resolve_target,
    wait_for_first_status,
)
from evictd.interfaces.operations.name_lookup import (
    find_stopped_pod,
    list_stopped_pods,
    resolve_name,
)
from evictd.interfaces.operations.operator_commands import (
    REPLY_TIMEOUT_SECONDS,
    RESTORE_EXPIRY_SECONDS,
    AddressedCommand,
    resolve_hold_target,
    send_command,
)
from evictd.interfaces.operations.withdrawals import find_own_request
from evictd.interfaces.views.operator_actions.actions import explain_restart_obstacle
from evictd_schemas import topics
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import RequestType
from evictd_schemas.values.orders import CommandVerb


async def create_request(call: Call) -> AcceptedRequest:
    """Request a workload's eviction or restart. Fails with 409 if the node refuses the request."""
    node, cache = await _get_writable_node(call), call.state.cache
    options = _build_options(call.body)
    with field_errors("workload"):
        observed_node, target = resolve_target(cache.select(node), options)
    if observed_node is None:
        message = (
            f"that instance of {options.pod} has already ended, so nothing was stopped; "
            "if its successor should stop too, ask again"
        )
        raise ApiError(HTTPStatus.NOT_FOUND, message, "uid")
    if options.restart and (obstacle := explain_restart_obstacle(cache, node, datetime.now(UTC))):
        raise ApiError(HTTPStatus.CONFLICT, obstacle, "restart")
    request = build_handle(node, target, options)
    watcher = RequestWatcher(cache, request)
    try:
        await publish_request(cache, request, watcher, options.build_request(target))
        outcome = await wait_for_first_status(watcher)
    finally:
        await watcher.close()
    status = request.status(cache)
    if outcome is not None and outcome.exit_code:
        cache.clear(topics.REQUEST, node, **request.levels)
        raise ApiError(HTTPStatus.CONFLICT, outcome.text)
    now = datetime.now(UTC)
    delay = "" if status else describe_delay(cache, request, now)
    progress = delay or format_progress(status, request.eviction(cache), now)
    return AcceptedRequest(
        namespace=request.namespace,
        name=request.name,
        topic=request.topic,
        message=progress if outcome is None else outcome.text,
        status=status,
    )


async def withdraw_request(call: Call) -> Removed:
    """Withdraw a request made through this API, by its own name or its workload's."""
    node, cache, path = await _get_writable_node(call), call.state.cache, call.request.match_info
    with field_errors("name"):
        found = find_own_request(cache.select(node), f"{path['namespace']}/{path['name']}", GATEWAY)
    cache.clear(topics.REQUEST, node, **found.parsed_topic.names)
    return Removed(removed=(found.topic,))


async def create_hold(call: Call) -> CommandResult:
    """Pause evictions and restores on a node, or for one workload."""
    node, body = await _get_writable_node(call), call.body
    with field_errors("workload"):
        _, target = resolve_hold_target(call.state.cache.select(node), body.workload, node)
    hold = build_command(
        node, CommandVerb.HOLD, body.seconds, target, include_hard=body.include_hard
    )
    return await _send(call, hold)


async def delete_holds(call: Call) -> Removed:
    """End the gateway's hold on one workload, or all its holds on the node."""
    node, cache, workload = await _get_writable_node(call), call.state.cache, call.query.workload
    with field_errors("workload"):
        target = None if workload is None else resolve_name(cache.select(node), workload)
    return Removed(removed=end_holds(cache, node, target))


async def create_restore(call: Call) -> CommandResult:
    """Start a workload that evictd stopped. Fails with 409 if the node refuses."""
    node, body = await _get_writable_node(call), call.body
    view = call.state.cache.select(node)
    with field_errors("workload"):
        _, pod = find_stopped_pod([*list_stopped_pods(view)], resolve_name(view, body.workload))
    decision = view.get(topics.DECISION, node)
    if decision is not None and decision.mode_setting != Mode.ACT:
        raise ApiError(HTTPStatus.CONFLICT, f"cannot restore workloads in mode {decision.mode}")
    restore = build_command(
        node, CommandVerb.RESTORE, RESTORE_EXPIRY_SECONDS, qualified_name(pod), force=body.force
    )
    return await _send(call, restore)


async def _get_writable_node(call: Call) -> str:
    # Only a complete cache can distinguish a demo node from a real host with such a name.
    await check_readiness(call)
    if not (allows_writes(call.state.configuration.gateway) or call.state.is_demo(call.node)):
        message = "writes to real nodes are disabled; set gateway.token and gateway.allowWrites"
        raise ApiError(HTTPStatus.FORBIDDEN, message, "node")
    return call.node


def _build_options(body: NewRequest) -> RequestOptions:
    has_deadline = body.deadline_seconds is not None
    kind = body.type or (RequestType.SOFT_WITH_DEADLINE if has_deadline else RequestType.SOFT)
    if (kind == RequestType.SOFT_WITH_DEADLINE) != has_deadline:
        message = "deadlineSeconds and type SoftWithDeadline must be used together"
        raise ApiError(HTTPStatus.BAD_REQUEST, message, "deadlineSeconds")
    return RequestOptions(
        pod=body.workload,
        uid=body.uid,
        kind=kind,
        deadline=body.deadline_seconds,
        grace=body.grace_period_seconds,
        reason=body.reason,
        dry_run=body.dry_run,
        requester=GATEWAY,
        expiration_time=body.expiration_time,
        restart=body.restart,
    )


async def _send(call: Call, command: AddressedCommand) -> CommandResult:
    progress = ["no evictor has replied yet"]
    reply = await send_command(call.state.cache, command, REPLY_TIMEOUT_SECONDS, progress.append)
    if reply is not None and not reply.done:
        raise ApiError(HTTPStatus.CONFLICT, reply.text)
    return CommandResult(
        node=command.node,
        target=command.message.target,
        done=reply is not None,
        message=progress[-1] if reply is None else reply.text,
        warning="" if reply is None else reply.warning,
    )


_post = partial(Route, "POST", status=HTTPStatus.ACCEPTED)
_delete = partial(Route, "DELETE")
ROUTES = (
    _post(f"{NODE_PATH}/requests", create_request, AcceptedRequest, body=NewRequest),
    _delete(NODE_PATH + "/requests/{namespace}/{name}", withdraw_request, Removed),
    _post(f"{NODE_PATH}/holds", create_hold, CommandResult, body=NewHold),
    _delete(f"{NODE_PATH}/holds", delete_holds, Removed, query=HoldQuery),
    _post(f"{NODE_PATH}/restores", create_restore, CommandResult, body=NewRestore),
)
