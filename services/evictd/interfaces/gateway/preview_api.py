"""The endpoint that says what an action would lead to."""

from datetime import UTC, datetime
from http import HTTPStatus

from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.interfaces.gateway.models import PreviewQuery
from evictd.interfaces.gateway.routing import NODE_PATH, ApiError, Call, Route, field_errors
from evictd.interfaces.operations.name_lookup import (
    find_stopped_pod,
    find_workload,
    list_known_pods,
    list_stopped_pods,
    resolve_name,
)
from evictd.interfaces.operations.operator_commands import resolve_hold_target
from evictd.interfaces.views.operator_actions.action_previews import Preview, Previewer
from evictd.interfaces.views.operator_actions.actions import Action
from evictd.interfaces.views.predictions.node_snapshot import with_published_candidates
from evictd_schemas import Pod


async def get_preview(call: Call) -> Preview:
    """Say what an action would lead to, or why it would be refused. Nothing is sent to the node."""
    node, action, workload = call.node, Action(call.query.action), call.query.workload
    view = call.state.cache.select(node)
    rules = with_published_candidates(view, call.state.get_rules(node))
    previewer = Previewer(view, rules, datetime.now(UTC))
    with field_errors("workload"):
        if action is Action.END_HOLDS:
            return previewer.preview_end_of_holds(workload and resolve_name(view, workload))
        if action is Action.HOLD:
            return previewer.preview_hold(resolve_hold_target(view, workload, node)[1])
        if workload is None:
            raise ApiError(HTTPStatus.BAD_REQUEST, f"{action} needs a workload", "workload")
        name = resolve_name(view, workload)
        if action is Action.RESTORE:
            _, stopped = find_stopped_pod([*list_stopped_pods(view)], name)
            return previewer.preview_restore(qualified_name(stopped))
        running = [
            (host, pod)
            for host, pod in list_known_pods(view)
            if isinstance(pod, Pod) and is_active(pod)
        ]
        _, pod = find_workload(view, name, running)
    return previewer.preview_request(pod, restart=action is Action.RESTART)


ROUTES = (Route("GET", f"{NODE_PATH}/preview", get_preview, Preview, query=PreviewQuery),)
