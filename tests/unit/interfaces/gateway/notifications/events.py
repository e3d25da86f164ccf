"""Events for the tests of notifications, and what an operator receives for them."""

from datetime import timedelta

from evictd.core import structs
from evictd.core.protocol.constants import CLI_PARTICIPANT, NODE_PRESSURE
from evictd.interfaces.simulation.clock import START
from evictd.messages.events import encode_data
from evictd_schemas import Event, PodReference
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.evictions import Evicted, Outlook
from evictd_schemas.events.kernel import SystemOOM
from evictd_schemas.events.offender import Excess, Offender
from evictd_schemas.events.restores import Restored
from lab.incidents.notifications import deliver_events

MIB, MINUTE, HOUR, DAY = 1 << 20, 60, 3_600, 86_400
MEMORY, DISK = "memory.available", "nodefs.available"
API = "shop/api"
KILLED = ("it had to be killed",)


def event(seconds, data, subject=API):
    """Return an event with typed data, or with the fields of a dictionary."""
    fields = data if isinstance(data, dict) else encode_data(data)
    return Event(
        id=f"{fields['reason']} {subject} {seconds}",
        source="test",
        type=f"evictd.{fields['reason']}.v1",
        time=START + timedelta(seconds=seconds),
        subject=subject,
        data=fields,
    )


def reference(name=API, uid="1"):
    namespace, _, own_name = name.partition("/")
    return PodReference(namespace=namespace, name=own_name, uid=uid)


def offender(name=API, **fields):
    return Offender(workload=name, excess=Excess.MEMORY, normal=165 * MIB, peak=1 << 30, **fields)


def growth(name=API, **fields):
    figures = {"before": 165 * MIB, "amount": 1 << 30, "seconds": 22}
    return CauseGrowth(workload=name, **(figures | fields))


def stop(seconds, name=API, cause=None, **fields):
    """Return the eviction of a workload for a leak, by default its own."""
    data = Evicted(
        pod=reference(name),
        signal=MEMORY,
        requesters=(NODE_PRESSURE,),
        offender=offender(cause or name),
        growth=growth(cause or name),
        restore=Outlook.AUTOMATIC,
        outlook="it starts again as soon as it fits",
    )
    return event(seconds, structs.replace(data, **fields), name)


def manual(name=API):
    """Return the fields of a stop that lasts until an operator ends it."""
    outlook = f"it stays stopped; to start it, run `evictd restore {name}`"
    return {"restore": Outlook.MANUAL, "outlook": outlook}


def requested_stop(seconds, name=API, **fields):
    data = Evicted(pod=reference(name), requesters=(CLI_PARTICIPANT,), **manual(name))
    return event(seconds, structs.replace(data, **fields), name)


def requested_restart(seconds, name=API, **fields):
    """Return the event of a restart. Only the next observation shows that it has succeeded."""
    restart = {"restarting": True, "restore": Outlook.AUTOMATIC, "outlook": ""}
    return requested_stop(seconds, name, **restart, **fields)


def restore(seconds, name=API, duration=1, **fields):
    return event(seconds, Restored(pod=name, seconds=duration, ordered=True, **fields), name)


def outage(seconds, duration=1, name=API, **fields):
    return [stop(seconds, name, **fields), restore(seconds + duration, name, duration)]


def kill(seconds, name="shop/db", **fields):
    data = SystemOOM(killed=1, pod=reference(name), ended=True, limit="host")
    return event(seconds, structs.replace(data, **fields), name)


async def receive(*events, **options):
    return await deliver_events(sorted(events, key=lambda item: item.time), **options)


def summarize(messages):
    """Return each message's time and its title without the node."""
    return [(round(item.seconds), item.title.removesuffix(" (vps)")) for item in messages]
