"""Another workload fills the host, before or after the first one's condition has cleared."""

import pytest
from tests.simulation.reactive_host import ReactiveHost


@pytest.mark.looptime
@pytest.mark.parametrize("pause_seconds", [60, 600])
async def test_each_cause_has_its_event_and_its_concern(pause_seconds):
    host = ReactiveHost("candidates: all")
    host.deploy("backup", 200, protected=True)
    host.deploy("db", 2_000, protected=True)

    def list_culprits():
        return [item.workload for item in host.decision.concerns if item.kind == "Unrelieved"]

    async with host.running():
        for name in ("backup", "db"):
            host.grow(name, 200, 5_750)
            await host.run(40)
            assert list_culprits() == [f"shop/{name}"]
            host.keep_growth(name, 0)
            await host.run(pause_seconds, step=20)
            assert list_culprits() == []
    causes = [item["shortfall"]["cause"] for item in host.events("NothingLeftToEvict")]
    assert [cause["pod"]["name"] for cause in causes] == ["backup", "db"]
