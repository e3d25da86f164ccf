"""One `StillDrained` event follows each reboot of a drained host."""

import asyncio
import json

import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_node import NODE, START, WEB, FakeNode, eviction

from evictd_schemas import Observation, Reason, topics

pytestmark = pytest.mark.looptime


async def test_reboot_reminds_once_and_a_restart_does_not():
    node = FakeNode()
    async with node.run_responder():
        base = eviction(node.runtime.begin(WEB))
        reason = Reason(message="new kernel", annotations={"drain_boot_id": "first"})
        node.publish(structs.replace(base, status=structs.replace(base.status, reason=reason)))
        await asyncio.sleep(1)
    for boot_id, count in (("first", 0), ("second", 1), ("second", 1), ("third", 2)):
        async with node.run_responder():
            for sequence in range(1, 10):
                observation = Observation(
                    node=NODE, time=START, sequence=sequence, signals={}, pods=(), boot_id=boot_id
                )
                node.publish(observation, topics.OBSERVATION.at(NODE))
                await asyncio.sleep(10)
            node.publish(None)
            await asyncio.sleep(1)
        reminders = [item for item in node.received if item.topic.endswith("/StillDrained")]
        assert len(reminders) == count, boot_id
    assert json.loads(reminders[0].payload)["data"]["message"] == (
        'After the reboot, shop/web is stopped for "new kernel"; '
        f"run `evictd restore --all --node {NODE}`"
    )
