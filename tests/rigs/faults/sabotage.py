"""Scenarios that break one guarantee on purpose, to show that its check can fail."""

from typing import Any

from tests.integration.deployment import until
from tests.integration.fake_cgroups import Workload
from tests.rigs.faults.checks import PROTECTED
from tests.rigs.faults.scenario import Scenario
from tests.rigs.faults.schedule import Fault, Round


class MissingProtection(Scenario):
    """Omits the protection from the configuration."""

    def build_settings(self) -> dict[str, Any]:
        settings = super().build_settings()
        del settings["workloads"][PROTECTED]
        return settings

    def disrupt(self, plan: Round, requested: tuple[str, ...], hog: Workload) -> None:
        super().disrupt(plan, requested, hog)
        hog.kill()  # the pressure ends with the protected workload


class SecondStop(Scenario):
    """Signals a workload that evictd is about to stop."""

    def disrupt(self, plan: Round, requested: tuple[str, ...], hog: Workload) -> None:
        hog.process.terminate()
        until("the hog receives SIGTERM", lambda: hog.sigterm_count)
        super().disrupt(plan, requested, hog)


class DeletedJournals(Scenario):
    """Deletes the journals and the broker's data while an accepted request waits for its drain."""

    recovery_seconds = 10.0

    def disrupt(self, plan: Round, requested: tuple[str, ...], hog: Workload) -> None:
        super().disrupt(plan, requested, hog)
        until("the request is accepted", lambda: self.request_status(requested[0]))
        epoch = self.deployment.status("up")["epoch"]
        with (
            self.node.inject(Fault("kill", "up", 0, 0)),
            self.node.inject(Fault("kill", "broker", 0, 0)),
        ):
            for file in self.node.state_directory.glob("*.journal*"):
                file.unlink()
        self.deployment.await_ready("up", after_epoch=epoch)


SABOTAGES = {"protected": MissingProtection, "twice": SecondStop, "lost": DeletedJournals}
