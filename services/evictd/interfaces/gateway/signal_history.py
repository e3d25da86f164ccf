"""Keep 24 hours of a node's signals in about 4 KiB per signal.

Each time step keeps its lowest value, so that a brief drop stays visible. Every signal measures
what is left of a resource, so the lowest value is the worst.
"""

import math
from array import array
from collections.abc import Mapping

import msgspec

from evictd.interfaces.gateway.models import SignalSeries
from evictd_schemas import Number

RESOLUTIONS = ((10, 360), (120, 720))
"""Seconds per step and number of steps: one hour and one day."""
SIGNALS_MAX = 64
VALUE_MAX = 1e38
"""Larger values do not fit a 32-bit float."""


class _Ring:
    """Ring buffers with one value per time step. NaN marks a step without a sample."""

    def __init__(self, step_seconds: int, size: int) -> None:
        self.step_seconds = step_seconds
        self.size = size
        self.newest = 0
        self.signals: dict[str, array[float]] = {}

    def add(self, unix_seconds: float, sample: Mapping[str, Number]) -> None:
        step = int(unix_seconds // self.step_seconds)
        if abs(step - self.newest) >= self.size:
            self.signals.clear()
        for values in self.signals.values():
            # If the clock was set back, this erases the steps that are now in the future.
            for erased in range(min(step, self.newest) + 1, max(step, self.newest) + 1):
                values[erased % self.size] = math.nan
        self.newest, index = step, step % self.size
        for name, value in sample.items():
            if name not in self.signals and len(self.signals) < SIGNALS_MAX:
                self.signals[name] = array("f", [math.nan]) * self.size
            if name in self.signals and abs(value) < VALUE_MAX:
                lowest = self.signals[name][index]
                self.signals[name][index] = value if math.isnan(lowest) else min(lowest, value)

    def read(self, unix_seconds: float, seconds: int) -> SignalSeries:
        end = int(unix_seconds // self.step_seconds) + 1
        steps = range(end - math.ceil(seconds / self.step_seconds), end)
        stored = range(self.newest - self.size + 1, self.newest + 1)
        indexes = [step % self.size if step in stored else None for step in steps]
        return SignalSeries(
            start=steps.start * self.step_seconds,
            step_seconds=self.step_seconds,
            signals={
                name: [
                    None if at is None or math.isnan(values[at]) else values[at] for at in indexes
                ]
                for name, values in self.signals.items()
            },
        )


class SignalHistory:
    """One node's signals at each of `RESOLUTIONS`."""

    def __init__(self) -> None:
        self._rings = [_Ring(*resolution) for resolution in RESOLUTIONS]

    def add(self, unix_seconds: float, sample: Mapping[str, Number]) -> None:
        for ring in self._rings:
            ring.add(unix_seconds, sample)

    def read(self, unix_seconds: float, seconds: int) -> SignalSeries:
        """Return the `seconds` up to `unix_seconds`, at the finest resolution that covers them."""
        covering = (ring for ring in self._rings if seconds <= ring.step_seconds * ring.size)
        return next(covering, self._rings[-1]).read(unix_seconds, seconds)

    def encode(self) -> bytes:
        return msgspec.msgpack.encode(
            [
                (ring.newest, {name: values.tobytes() for name, values in ring.signals.items()})
                for ring in self._rings
            ]
        )

    @classmethod
    def decode(cls, content: bytes) -> SignalHistory:
        """Reverse `encode`. Raises `ValueError` or `msgspec.DecodeError` for damaged content."""
        history = cls()
        saved = msgspec.msgpack.decode(content, type=list[tuple[int, dict[str, bytes]]])
        for ring, (newest, signals) in zip(history._rings, saved, strict=True):
            ring.newest = newest
            ring.signals = {name: array("f", values) for name, values in signals.items()}
            if any(len(values) != ring.size for values in ring.signals.values()):
                raise ValueError("a signal has the wrong number of values")
        return history
