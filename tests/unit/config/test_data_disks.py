"""Mistakes in the settings for data disks get a message with the remedy."""

from datetime import UTC, datetime

import pytest

from evictd.config import load_text
from evictd.core.errors import InputError
from evictd.interfaces.views.configuration.effective import host_warnings
from evictd_schemas import Observation, SignalReading


def threshold(signal, below="10%"):
    return f'thresholds: [{{name: low, signal: "{signal}", below: {below}}}]'


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        (threshold("/mnt/data"), "write disk:mnt:data"),
        (threshold("disk:mnt:a.b.available"), "%2E"),
        ('evictionHard: {"disk:mnt.available": 10%}', "goes under `thresholds`"),
        ("sources: {fileSystems: {exclude: [mnt]}}", "write one path"),
        ("sources: {fileSystems: {exclude: [/mnt/*]}}", "write one path"),
        ('sources: {fileSystems: {exclude: ["/a, /b"]}}', "write one path"),
    ],
)
def test_invalid_setting_is_rejected(text, remedy):
    with pytest.raises(InputError, match=remedy):
        load_text(text, "test")


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        (threshold("disk:mtn.available"), "check that /mtn is the mount point"),
        (threshold("disk:mnt.available", "20Gi"), "always met"),
    ],
)
def test_threshold_that_does_not_suit_the_host_gets_a_warning(text, warning):
    signals = {"disk:mnt.available": SignalReading(available=1 << 29, capacity=1 << 30)}
    observation = Observation(node="edge", time=datetime(2026, 1, 1, tzinfo=UTC), signals=signals)
    (found,) = host_warnings(load_text(text, "test"), observation)
    assert warning in str(found)
