"""Events about data that evictd has deleted to free disk space, or would delete.

A *step* is one kind of cleanup, such as removing unused images. An *offender* is a workload that
reports name as the cause.
"""

from evictd_schemas import Number, StepOutcome
from evictd_schemas.events.definition import SignalEvent
from evictd_schemas.events.offender import NAME_LENGTH_MAX, Excess, Offender
from evictd_schemas.integrations import NotificationKind
from evictd_schemas.values.orders import TRUNCATE_LOGS


class CleanupEvent(SignalEvent, frozen=True, kw_only=True):
    """The `steps` of a cleanup have run. The owner of each truncated log is an offender."""

    notification = "reclaimed"

    dry_run: bool = False
    """Nothing was removed, and `steps` says what would have been."""
    freed_bytes: int | None = None
    """The gain in free space from all steps."""
    enough: bool | None = None
    """The cleanup has reached its target."""
    errors: tuple[str, ...] | None = None
    """Why steps have failed. Empty if none has."""
    steps: tuple[StepOutcome, ...] = ()
    """The result of each step, in the order in which they ran."""

    @property
    def notification_kind(self) -> NotificationKind | None:
        has_deleted = not self.dry_run and any(step.taken for step in self.steps)
        return self.notification if has_deleted else None

    @property
    def offenders(self) -> tuple[Offender, ...]:
        return tuple(
            Offender(workload=name[:NAME_LENGTH_MAX], excess=Excess.LOGS)
            for step in self.steps
            if step.step == TRUNCATE_LOGS and not self.dry_run
            for name in step.taken
        )


class ReclaimFinished(CleanupEvent, frozen=True, kw_only=True):
    """The cleanup under disk pressure has ended. A dry run has only `signal` and `steps`."""

    title = "Disk cleanup"
    has_advice = True
    incident_nouns = ("log truncation", "log truncations")

    freed_inodes: int | None = None
    """The gain in free inodes from all steps."""

    @property
    def inapplicable_keys(self) -> tuple[str, ...]:
        return ("freedBytes", "freedInodes", "enough", "errors") if self.dry_run else ("dryRun",)


class ImageGCFinished(CleanupEvent, frozen=True, kw_only=True):
    """The cleanup at the image file system's high threshold has ended."""

    title = "Image cleanup"

    usage_percent: Number | None = None
    """How full the file system was before the cleanup."""
    usage_percent_after: Number | None = None
    """How full it is after the cleanup."""
