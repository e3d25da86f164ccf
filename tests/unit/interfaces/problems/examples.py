"""A node's state for each kind of urgent problem."""

from datetime import timedelta

from tests.unit.interfaces.gateway.notifications.events import API, DISK, MEMORY, reference

from evictd.core.signals.names import PSI_STARVED
from evictd.interfaces.problems.node_state import ActiveHold, NodeState
from evictd.interfaces.simulation.clock import START
from evictd_schemas import Decision, OperatorCommand, Stopped, WorkerStatus
from evictd_schemas.concerns import Concern
from evictd_schemas.orders import DrainRecord
from evictd_schemas.outages import Outage, StaleProxy
from evictd_schemas.relief import StuckWorkload
from evictd_schemas.worker_status import DeliveryFailure

EARLIER = START - timedelta(minutes=2)
HOLD = ActiveHold(OperatorCommand(verb="Hold"), "to end it, run `evictd hold --end`")


def node(**fields):
    return NodeState(node="vps", time=START, **fields)


def decided(**fields):
    return node(
        decision=Decision(
            node="vps", time=START, sequence=1, mode="act", action="", reason="", **fields
        )
    )


def concern(kind, subject="", **fields):
    return decided(concerns=(Concern(kind=kind, subject=subject, since=EARLIER, **fields),))


def outage(cause, failure):
    known = {"time": EARLIER, "since": EARLIER, "runtime": "docker", "runtime_name": "shop-api-1"}
    return node(outages=(Outage(pod=reference(), cause=cause, failure=failure, **known),))


def stopped(time=EARLIER, signal=MEMORY, **fields):
    return {API: Stopped(uid="1", time=time, signal=signal, **fields)}


def proxy(**fields):
    known = {"upstreams": (API,), "command": "docker exec shop-nginx-1 nginx -s reload"}
    return node(
        stale_proxies=(StaleProxy(pod=reference("shop/nginx"), since=EARLIER, **known, **fields),)
    )


STUCK = StuckWorkload(pod=reference(), signal=MEMORY, limit=1, message="it waits for its pages")
FAULT = WorkerStatus(worker="all", status="ready", message="cannot reach the engine")
REFUSAL = DeliveryFailure(target="notifications.urls[1] (ntfy)", since=EARLIER, error="status 401")
STATES = {
    "crash after a start": outage("Start", "Crashing"),
    "kernel kill": outage("OomKill", "Exited"),
    "pruned victim": outage("Stop", "Removed"),
    "crash loop": concern("CrashLoop", API, detail="each start now waits 2 min"),
    "stuck at a limit": decided(stuck=(STUCK,)),
    "old address": proxy(),
    "failed reload": proxy(reload_error="exit status 1"),
    "held stop": node(stopped=stopped(), holds=(HOLD,)),
    "manual restore": node(stopped=stopped(restore="manual")),
    "lasting stop": node(stopped=stopped(START - timedelta(hours=1))),
    "refused start": node(stopped=stopped(signal=None, start_error="port 80 is allocated")),
    "drain after a reboot": node(
        stopped=stopped(signal=None, drain=DrainRecord(reason="new kernel")), uptime_seconds=60
    ),
    "starvation": concern("Unrelieved", PSI_STARVED, workload=API, advice="limit shop/import"),
    "full disk": concern("DiskFull", DISK),
    "filling disk": concern("DiskFilling", DISK),
    "no candidates": concern("NoCandidates"),
    "exposed store": concern("ExposedStore", "store/db", detail="it has no entry"),
    "silence": node(silence="no observation for more than 30 s"),
    "offline worker": node(offline_roles=("responder",)),
    "worker's fault": node(workers=(FAULT,)),
    "bridge": node(is_bridge_down=True),
    "gateway's fault": node(gateway_faults=("the gateway does not work: its port is in use",)),
    "failing deliveries": node(delivery_failures=(REFUSAL,)),
}
