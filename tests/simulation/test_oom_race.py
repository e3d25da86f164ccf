"""The kernel kills a container while a slow engine has yet to act on its stop."""

import anyio
import pytest
from tests.simulation.reactive_host import ReactiveHost

from evictd.core.effects import StopOutcome, StopResult
from evictd.rules.host.usage.verification import describe_relief

pytestmark = pytest.mark.looptime


class SlowHost(ReactiveHost):
    """Answers a stop as Docker does, once the kernel has killed the container."""

    def __init__(self):
        super().__init__(survives_kills=False)
        self._killed = anyio.Event()

    def observe(self, now, sequence=None):
        observation = super().observe(now, sequence)
        if self.kills:
            self._killed.set()
        return observation

    async def stop(self, pod, grace_seconds):
        await self._killed.wait()
        if self.fields[pod.name]["lacks_restart_policy"]:
            # The responder may repeat a stop that has just ended.
            found = self._find("shop", pod.name)
            return await super().stop(pod if found is None else found.reference, grace_seconds)
        return StopOutcome(result=StopResult.OTHER_UID)

    async def was_oom_killed(self, pod):
        return any(kill.pod == pod for kill in self.kills)


@pytest.mark.parametrize(
    ("has_policy", "restore", "restores"), [(True, "external", 0), (False, "auto", 1)]
)
async def test_event_and_status_name_the_kill_and_what_follows(has_policy, restore, restores):
    host = SlowHost()
    host.deploy("app", 200, lacks_restart_policy=not has_policy, runtime="docker")
    host.deploy("db", 2_000, protected=True)
    async with host.running():
        host.grow("app", 100)
        await host.run_until(lambda: host.events("Evicted"))
        await host.run(60)
        (event,) = host.events("Evicted")
        assert (event["oomKilled"], event["restore"]) == (True, restore)
        assert len(host.events("Restored")) == restores
        assert describe_relief(host.decision.reliefs[0]).startswith("the kernel's kill of shop/app")
        assert host.is_running()
