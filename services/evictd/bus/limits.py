"""Limit the memory and the output that other clients' messages can cause."""

ENTRY_BYTES = 256
"""Approximate memory that Python needs to keep one message, besides its topic and payload."""
REGISTRATION_BYTES_MAX = 1 << 20
"""The total size of all responder registrations."""


class ByteBudget:
    """Accounts for the size of the latest message on each topic, against a total limit."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.used = 0
        self.sizes: dict[str, int] = {}

    def fits(self, topic: str, size: int) -> bool:
        """Return whether a message may replace the topic's current one. Shrinking always fits."""
        growth = ENTRY_BYTES + len(topic) + size - self.sizes.get(topic, 0)
        return growth <= 0 or self.used + growth <= self.limit

    def charge(self, topic: str, size: int) -> None:
        """Account for a message, even if it does not fit."""
        self.release(topic)
        self.sizes[topic] = ENTRY_BYTES + len(topic) + size
        self.used += self.sizes[topic]

    def reserve(self, topic: str, size: int) -> bool:
        """Account for a message if it fits, and return whether it does."""
        if fits := self.fits(topic, size):
            self.charge(topic, size)
        return fits

    def release(self, topic: str) -> None:
        self.used -= self.sizes.pop(topic, 0)


class TokenBucket:
    """Allows `burst` actions at once, and `per_second` on average."""

    def __init__(self, burst: int, per_second: float) -> None:
        self._burst = burst
        self._per_second = per_second
        self._tokens = float(burst)
        self._seconds = 0.0

    def take(self, now_seconds: float) -> bool:
        """Return whether an action is allowed at this monotonic time, and count it if so."""
        refill = (now_seconds - self._seconds) * self._per_second
        self._tokens, self._seconds = min(self._burst, self._tokens + refill), now_seconds
        if allowed := self._tokens >= 1:
            self._tokens -= 1
        return allowed
