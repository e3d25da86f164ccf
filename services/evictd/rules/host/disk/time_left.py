"""Estimate when a disk will be full, which limits how long its victim may take to stop."""

import math

from evictd.core.signals.data_disks import file_system_of, signals_of
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.time import elapsed_seconds
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.disk.selection import find_loss
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.disk import FreeSpace
from evictd_schemas import Layout, Moment

WINDOW_SECONDS = 5.0
"""The decline is averaged over at least this time, so that one large write is not extrapolated."""
SAMPLES_MAX = 100
GRACE_SHARE = 0.5
"""The share of the time left that a victim may use. The rest is for errors and other writers."""


def record_free_space(context: PassContext, state: EvictorState, observed: Moment) -> EvictorState:
    """Add this sample to those that cover the last `WINDOW_SECONDS`."""
    available = {
        signal: reading.available
        for signal, reading in context.update.observation.signals.items()
        if resource_of(signal) in DISK_RESOURCES
    }
    samples = (*state.disk.free_space, FreeSpace(moment=observed, available=available))
    recent = sum(0 <= elapsed_seconds(item.moment, observed) < WINDOW_SECONDS for item in samples)
    return state.with_disk(free_space=samples[-min(recent + 1, SAMPLES_MAX) :])


def find_allowed_seconds(state: EvictorState, signal: str) -> float:
    """Return how long a victim may keep writing to the signal's disk, which can be infinite."""
    space_and_inodes = signals_of(file_system_of(signal))
    return GRACE_SHARE * min(_find_seconds_until_full(state, each) for each in space_and_inodes)


def _find_seconds_until_full(state: EvictorState, signal: str) -> float:
    """Extrapolate the latest samples, or the latest disk usage scan if its decline is faster.

    A reclaim hides the decline from the samples, and a scan notices a change late.
    """
    samples = [sample for sample in state.disk.free_space if signal in sample.available]
    if not samples:
        return math.inf
    oldest, newest = samples[0], samples[-1]
    available = newest.available[signal]
    if available <= 0:
        return 0

    seconds = max(WINDOW_SECONDS, elapsed_seconds(oldest.moment, newest.moment))
    rates = [(oldest.available[signal] - available) / seconds]
    if loss := find_loss(state.last_pass.layout or Layout(), state, signal):
        rates += (growth.latest_lost_per_second for growth in loss.growing)
    return available / max(rates) if max(rates) > 0 else math.inf
