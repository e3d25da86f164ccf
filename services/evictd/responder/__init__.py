"""A library for writing responders, which prepare a workload before it is stopped.

    from evictd.responder import Responder, Work, run

The names in `__all__` are public; see docs/guides/writing-a-responder.md.
The submodules are internal:

- `api`: `Responder` and `Work`
- `handler_state_machine`, `handler_runner`, `broker_connection`: running a responder

A responder registers on the bus and watches the Evictions. When the controller makes it *Active*,
its *handler* runs, and its *reports* carry heartbeats, progress and finally completion. The next
responder then takes over. Read `api` first and `handler_state_machine` next. The worker that stops
workloads is in `evictd.workers.responder`.

Importing this package loads no runtime, worker or MQTT client.
"""

from evictd.bus.workload_topics import TopicSubscription
from evictd.core.errors import EvictdError, InputError
from evictd.responder.api import Expected, Respond, Responder, Work
from evictd.responder.handler_state_machine import CancelReason
lazy from evictd.bus.address import Address
lazy from evictd.bus.presence import Replaced
lazy from evictd.responder.broker_connection import run, serve

__all__ = [
    "Address",
    "CancelReason",
    "EvictdError",
    "Expected",
    "InputError",
    "Replaced",
    "Respond",
    "Responder",
    "TopicSubscription",
    "Work",
    "run",
    "serve",
]
