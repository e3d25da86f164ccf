"""Events name the workload that fills a disk, whether or not it can be stopped."""

import pytest
from tests.evictor.harness import EvictorHarness, rules_of
from tests.views.test_disk_reasons import writer

from evictd.core.compiled_config import Mode
from evictd.core.effects import Emit
from evictd.core.events.envelope import read_data


@pytest.mark.parametrize("protected", [False, True])
@pytest.mark.parametrize(("sizes", "excess"), [(("6Gi", "1Gi"), "files"), (("1Gi", "6Gi"), "logs")])
def test_disk_writer_is_the_offender(
    sizes: tuple[str, str], excess: str, *, protected: bool
) -> None:
    harness = EvictorHarness(rules_of("nodefs.available<2Gi", mode=Mode.OBSERVE, reclaim_steps=()))
    for left, used in (("9Gi", ("0", "0")), ("1Gi", sizes)):
        harness.pods = [writer("db", "9Gi"), writer("web", *used, protected=protected)]
        result = harness.observe(signals={"nodefs.available": left}, after=30)
    events = (effect.event for effect in result.effects if isinstance(effect, Emit))
    (offender,) = (item for event in events for item in read_data(event).offenders)
    assert (offender.workload, offender.excess) == ("shop/web", excess)
