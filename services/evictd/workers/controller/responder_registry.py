"""Keep each node's responder registrations, and when their responders were lost.

A registration is the retained message with which a responder announces itself. A responder is lost
when the broker publishes its MQTT last will, or when it shuts down.
"""

from msgspec import json

from evictd.bus.limits import REGISTRATION_BYTES_MAX, ByteBudget
from evictd.core import structs
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd_schemas import Registration
from evictd_schemas.values.worker_status import PresenceStatus


class ResponderRegistry:
    """Tracks each responder's latest registration and when it lost its connection."""

    def __init__(self) -> None:
        self._registrations: dict[str, dict[str, Registration]] = {}
        self.budget = ByteBudget(REGISTRATION_BYTES_MAX)
        self._lost: dict[str, dict[str, float]] = {}

    def registrations(self, node: str) -> dict[str, Registration]:
        """Return a node's registrations by responder name."""
        return self._registrations.get(node, {})

    def lost_since(self, node: str) -> dict[str, float]:
        """Return when each responder was lost or shut down, in seconds since boot."""
        return self._lost.get(node, {})

    def update(
        self, node: str, responder: str, registration: Registration | None, boot_seconds: float
    ) -> bool:
        """Store a registration, or delete it if None. Return False for an outdated last will."""
        registrations = self._registrations.setdefault(node, {})
        lost = self._lost.setdefault(node, {})
        previous = registrations.get(responder)
        if registration is None:
            lost.pop(responder, None)
            registrations.pop(responder, None)
            self.budget.release(f"{node}/{responder}")
            return True
        if _is_outdated_will(registration, previous):
            return False

        registrations[responder] = registration
        self.budget.charge(f"{node}/{responder}", measure_registration(registration))

        was_online = previous is not None and previous.status in ONLINE_STATUSES
        has_left = was_online and registration.status == PresenceStatus.DISCONNECTED
        if registration.status == PresenceStatus.READY:
            lost.pop(responder, None)
        elif has_left or registration.status == PresenceStatus.LOST:
            lost.setdefault(responder, boot_seconds)
        return True

    def forget(self, node: str) -> None:
        for responder in self._registrations.pop(node, ()):
            self.budget.release(f"{node}/{responder}")
        self._lost.pop(node, None)


def _is_outdated_will(registration: Registration, current: Registration | None) -> bool:
    """Return whether this is the MQTT last will of a connection other than the current one."""
    if current is None or registration.status != PresenceStatus.LOST:
        return False
    return (registration.epoch, registration.connection) != (current.epoch, current.connection)


def measure_registration(registration: Registration) -> int:
    """Measure a registration without the fields that a reconnect changes."""
    return len(json.encode(structs.replace(registration, status="", epoch=0, connection=0)))
