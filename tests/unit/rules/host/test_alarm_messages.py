"""Alarms name every low disk, the hold in their way, and the condition that decided."""

from tests.unit.workers.evictor.harnesses.default_host import HARD, StallingHost, leak
from tests.unit.workers.evictor.harnesses.disk_host import DiskHost, Writer
from tests.unit.workers.evictor.harnesses.evictor import NODE, EvictorHarness

from evictd.config import load_text, rules_of
from evictd.core.text.plain_words import describe_evicted, describe_reason
from evictd_schemas import Layout, SignalReading


def test_each_low_disk_is_reported_once():
    disks = ("disk:a", "disk:b")
    signals = [f"{disk}.available" for disk in disks]
    entries = ", ".join(
        f'{{name: low-{name[5]}, signal: "{name}", below: 10%}}' for name in signals
    )
    loaded = load_text(f"mode: act\ncandidates: all\nthresholds: [{entries}]", "test")
    harness = EvictorHarness(rules_of(loaded.configuration, NODE))
    harness.layout = Layout(data_disks=disks, layers_on="nodefs", logs_on="nodefs")
    harness.pod("web")
    readings = dict.fromkeys(signals, SignalReading(available=1 << 30, capacity=50 << 30))
    events = [data for _ in range(9) for data in harness.observe(readings=readings).event_data]
    assert [data["signal"] for data in events if data["reason"] == "NothingLeftToEvict"] == signals


def test_alarms_mention_a_hold():
    for include_hard, reason, text in (
        (False, "DiskFilling", "The hold does not cover this hard eviction."),
        (True, "NothingLeftToEvict", "A hold covers shop/app"),
    ):
        host = DiskHost(4_096, 1_400, {"app": Writer(rate=5)})
        host.harness.command("Hold", include_hard=include_hard)
        assert text in host.run(240).messages(reason)[0]


def test_eviction_on_a_swapping_host_names_the_stalls_that_decided():
    host = StallingHost(HARD + 500, {"app": leak(100, 20, 0, 1)}, stall_start=90, swap=16_000)
    assert host.run(200, 2) == ["app"]
    reason = host.requests[0].spec.reason
    for text in (describe_reason(reason), describe_evicted("shop/app", reason, is_restart=False)):
        assert ", while tasks stalled 22.6% of the time" in text
