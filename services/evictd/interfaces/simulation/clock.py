"""Provide the virtual time of a simulation."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from evictd.core.time import Now
from evictd_schemas import Moment

EPOCH = 1
"""The publisher epoch is constant because the simulated workers never restart."""
START = datetime(2026, 1, 1, tzinfo=UTC)
BOOT_SECONDS = 1000.0
"""The simulated host's uptime at the start of a scenario."""


@dataclass
class VirtualTime:
    """Seconds since the start of a scenario, with simulated wall clock changes and reboots."""

    seconds: float = 0.0
    _wall_seconds: float = 0.0
    _boots: int = 1
    _booted_at_seconds: float = -BOOT_SECONDS

    @property
    def now(self) -> Now:
        """The current time on the workers' clock, which simulated reboots do not reset."""
        utc = START + timedelta(seconds=self.seconds + self._wall_seconds)
        return Now(boot_seconds=BOOT_SECONDS + self.seconds, utc=utc)

    @property
    def moment(self) -> Moment:
        """The current time, boot ID and uptime, as reported in observations."""
        return Moment(
            time=self.now.utc,
            boot_id=f"boot-{self._boots}",
            uptime_seconds=self.seconds - self._booted_at_seconds,
        )

    def advance(self, seconds: float) -> None:
        """Advance to `seconds` since the start, unless that time has already passed."""
        self.seconds = max(self.seconds, seconds)

    def set_wall_clock(self, forward_seconds: float) -> None:
        """Shift the wall clock without affecting elapsed time."""
        self._wall_seconds += forward_seconds

    def reboot(self) -> None:
        """Change the boot ID and reset the uptime."""
        self._boots += 1
        self._booted_at_seconds = self.seconds

    @staticmethod
    def seconds_of(boot_seconds: float) -> float:
        """Convert the workers' boot clock time to seconds since the start of the scenario."""
        return boot_seconds - BOOT_SECONDS
