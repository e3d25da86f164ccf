"""`restore` follows a canceled eviction, also if the handler had finished."""

import pytest

from evictd.responder import Responder
from evictd.testing import responder_harness

pytestmark = pytest.mark.looptime


@pytest.mark.parametrize("outage_seconds", [0, 600])
@pytest.mark.parametrize("ending", ["withdraw", "remove"])
async def test_finished_work_is_undone_once_and_only_after_a_withdrawal(ending, outage_seconds):
    calls = []

    async def pause(_work):
        calls.append("pause")

    async def resume(_work):
        calls.append("resume")

    responder = Responder(
        name="acme.io/pause", respond=pause, restore=resume, restore_deadline_seconds=900
    )
    async with responder_harness(responder) as harness:
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") == "Completed")
        if outage_seconds:
            await harness.die()
        await getattr(harness, ending)("web")
        await harness.after(outage_seconds + 10)
        for _ in range(2):
            await harness.restart()
            await harness.after(10)
    assert calls == (["pause", "resume"] if ending == "withdraw" else ["pause"])
