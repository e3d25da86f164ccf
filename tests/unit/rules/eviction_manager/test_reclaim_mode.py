"""Which reclaim settings make `mode: act` apply on a node without candidates."""

import pytest
from tests.unit.workers.evictor.harnesses.disk_host import DiskHost, Writer

from evictd.core.protocol.orders import OPT_IN_RECLAIM_STEPS


def run_low_disk(reclaim, mode="act"):
    settings = f"mode: {mode}\ncandidates: labelled\nreclaim: {{{reclaim}}}\n"
    host = DiskHost(4_000, 300, {"db": Writer(labelled=False)}, settings=settings)
    host.dangling = 50
    return host.run(60)


@pytest.mark.parametrize("mode", ["act", "observe"])
@pytest.mark.parametrize("step", OPT_IN_RECLAIM_STEPS)
def test_enabled_step_makes_the_configured_mode_apply(step, mode):
    host = run_low_disk(f"{step}: {{enabled: true}}", mode)
    assert host.harness.state.decision.mode == mode
    assert host.dangling == (0 if mode == "act" else 50)


@pytest.mark.parametrize("reclaim", ["", "buildCache: {unusedFor: 1h}"])
def test_default_steps_delete_nothing_and_events_say_why(reclaim):
    host = run_low_disk(reclaim)
    assert (host.harness.state.decision.mode, host.dangling) == ("observe", 50)
    (message,) = host.messages("EvictionThresholdMet")
    assert "mode is act, but no workload is an eviction candidate" in message
    assert not any("mode is observe" in data["message"] for _, data in host.events)
