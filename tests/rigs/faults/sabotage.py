"""Scenarios that break one guarantee on purpose, to show that its check can fail."""

from dataclasses import replace
from typing import Any

from tests.integration.deployment import until
from tests.integration.fake_cgroups import Workload
from tests.rigs.faults.checks import HELD, PROTECTED, Violation
from tests.rigs.faults.scenario import HOG_MIB, USAGE_MIB, Scenario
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


def erase_state(scenario: Scenario, pattern: str) -> None:
    """Restart evictd without the matching state files, and its broker without any data."""
    epoch = scenario.deployment.status("up")["epoch"]
    with (
        scenario.node.inject(Fault("kill", "up", 0, 0)),
        scenario.node.inject(Fault("kill", "broker", 0, 0)),
    ):
        for file in scenario.node.state_directory.glob(pattern):
            file.unlink()
    scenario.deployment.await_ready("up", after_epoch=epoch)


class DeletedJournals(Scenario):
    """Deletes the journals and the broker's data while an accepted request waits for its drain."""

    recovery_seconds = 10.0

    def disrupt(self, plan: Round, requested: tuple[str, ...], hog: Workload) -> None:
        super().disrupt(plan, requested, hog)
        until("the request is accepted", lambda: self.request_status(requested[0]))
        erase_state(self, "*.journal*")


class DeletedHolds(Scenario):
    """Deletes the stored holds and the broker's data before the held workload causes pressure.

    It is then the victim whether or not the restarted evictor has seen it grow.
    """

    recovery_seconds = 10.0

    def disrupt(self, plan: Round, requested: tuple[str, ...], hog: Workload) -> None:
        erase_state(self, "accepted-holds.json")
        held = self.cgroups.workloads[HELD]
        held.set_usage(USAGE_MIB[HELD] + HOG_MIB)
        until("the held workload is stopped", lambda: not held.is_running)
        super().disrupt(plan, requested, hog)
        hog.kill()


class SkippedEnd(Scenario):
    """Pretends to end the first round's hold."""

    recovery_seconds = 15.0

    def play(self, plan: Round) -> list[Violation]:
        return super().play(plan) + super().play(replace(plan, number=plan.number + 1))

    def try_end_hold(self, name: str) -> bool:
        del name
        return True


SABOTAGES = {
    "protected": MissingProtection,
    "twice": SecondStop,
    "lost": DeletedJournals,
    "held": DeletedHolds,
    "ended": SkippedEnd,
}
