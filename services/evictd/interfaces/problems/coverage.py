"""The problems of settings that no longer fit the services on a host in `act` mode.

The evictor publishes each such mismatch as a *concern*, with the time since when it has existed. A
*candidate* is a workload that evictd may stop. A service is *unlisted* if neither a `workloads:`
entry nor a label covers it, and a data store is *exposed* if `lastResort: evict` can stop it.
"""

from collections.abc import Collection, Iterator

from evictd.core.text.formatting import format_names
from evictd.core.time import add_seconds
from evictd.interfaces.problems.model import Code, Problem
from evictd.interfaces.problems.node_state import NodeState
from evictd_schemas.values.decision import ConcernKind

DEPLOYMENT_SECONDS = 60.0
"""A shorter gap may be a deployment or a boot, in which some services have yet to start."""
LASTING_SECONDS = 300.0
"""A workload that ends sooner is a job, which needs no entry."""
UPDATE_ENTRIES = "run `evictd init --update`, check the new entries, and run `evictd reload`"
COVER_SERVICES = f"{UPDATE_ENTRIES}; `candidates: auto` covers the services that you add later"


def find_lack_of_candidates(state: NodeState) -> Iterator[Problem]:
    remedy = "start or list a workload that may be stopped, or set `mode: observe`"
    for concern in state.list_concerns(ConcernKind.NO_CANDIDATES, DEPLOYMENT_SECONDS):
        opened = add_seconds(concern.since, DEPLOYMENT_SECONDS)
        if any(outage.time < opened for outage in state.outages):
            # The workload that is down may be the only candidate. The settings are then correct.
            continue
        yield Problem(
            code=Code.NO_CANDIDATES,
            subject=state.node,
            since=concern.since,
            message="evictd can stop none of the running services",
            detail="the mode is act, but each of them is protected or has no entry",
            remedy=UPDATE_ENTRIES if any(state.list_concerns(ConcernKind.UNLISTED)) else remedy,
        )


def find_exposed_stores(state: NodeState) -> Iterator[Problem]:
    for concern in state.list_concerns(ConcernKind.EXPOSED_STORE, DEPLOYMENT_SECONDS):
        yield Problem(
            code=Code.EXPOSED_STORE,
            subject=concern.subject,
            since=concern.since,
            message=f"the data store {concern.subject} is not protected",
            detail=f"`lastResort: evict` can stop it, because {concern.detail}",
            remedy=UPDATE_ENTRIES,
        )


def list_unlisted_services(state: NodeState) -> tuple[str, ...]:
    """Return the lasting services without an entry or a label. They are a note, not a problem."""
    concerns = state.list_concerns(ConcernKind.UNLISTED, LASTING_SECONDS)
    return () if state.is_demo or state.silence else tuple(item.subject for item in concerns)


def describe_unlisted(services: Collection[str]) -> str:
    return f"no entry covers {format_names(services)}"
