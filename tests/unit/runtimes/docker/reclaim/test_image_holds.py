"""Which dangling images are held for builds and deployments, and for how long."""

from math import inf

import pytest

from evictd.runtimes.docker.reclaim.image_holds import (
    HOLD_SECONDS,
    BuildStep,
    DanglingImage,
    ImageHolds,
)

GRACE = 300
DAY = 86_400


def stage(created: float, *, was_tagged: bool = False) -> DanglingImage:
    return DanglingImage(
        id=str(created), created=created, is_legacy_built=True, was_tagged=was_tagged
    )


def list_held(
    holds: ImageHolds, now: float, images: list[DanglingImage], *steps: BuildStep
) -> list[DanglingImage]:
    holds.survey(images, steps, now)
    return [image for image in images if holds.is_held(image, now)]


def test_new_stage_holds_the_cached_ones_for_the_grace_period() -> None:
    holds, stages = ImageHolds(GRACE), [stage(-DAY), stage(0)]
    assert list_held(holds, GRACE - 1, [*stages, DanglingImage(id="pulled", created=0)]) == stages
    assert list_held(holds, GRACE, stages) == []


def test_replaced_image_is_held_only_while_a_step_runs() -> None:
    holds, replaced = ImageHolds(GRACE), [stage(1, was_tagged=True), stage(2)]
    holds.note_untagged_arrival("2", 2)
    holds.note_tag("2")
    assert list_held(holds, 4, replaced, BuildStep(started=3, ended=inf)) == replaced
    assert list_held(holds, 6, [*replaced, stage(5)], BuildStep(started=3, ended=5)) == [stage(5)]


def test_endless_step_holds_only_earlier_stages() -> None:
    holds, step = ImageHolds(GRACE), BuildStep(started=1, ended=inf)
    for now in range(600, DAY, 600):
        assert list_held(holds, now, [stage(0), stage(2)], step) == [stage(0)]


def test_container_of_a_failed_build_holds_nothing_after_the_grace_period() -> None:
    holds, step = ImageHolds(GRACE), BuildStep(started=1, ended=1000)
    assert list_held(holds, 1001, [stage(0)], step) == [stage(0)]
    assert list_held(holds, 1000 + GRACE, [stage(0)], step) == []


def test_endless_series_of_builds_keeps_the_stages_of_one_hour() -> None:
    holds = ImageHolds(GRACE)
    stages: list[DanglingImage] = []
    for now in range(0, DAY, 60):
        stages = list_held(holds, now, [*stages, stage(now)], BuildStep(started=now, ended=inf))
    assert len(stages) == HOLD_SECONDS / 60


def test_hold_begins_anew_when_pressure_returns() -> None:
    holds = ImageHolds(GRACE)
    for now in (1, DAY):
        assert list_held(holds, now, [stage(0)], BuildStep(started=now, ended=inf))


def test_step_that_begins_during_the_removals_holds_the_remaining_stages() -> None:
    holds = ImageHolds(GRACE)
    assert list_held(holds, DAY, [stage(0)]) == []
    holds.note_step_start(DAY + 1)
    assert holds.is_held(stage(0), DAY + 1)


def test_stage_from_the_future_holds_nothing() -> None:
    assert list_held(ImageHolds(GRACE), DAY, [stage(0), stage(2 * DAY)]) == []


@pytest.mark.parametrize("has_container", [False, True])
def test_untagged_arrival_waits_for_its_first_container(has_container: bool) -> None:
    holds, image = ImageHolds(GRACE), DanglingImage(id="pulled", created=-DAY)
    holds.note_untagged_arrival(image.id, 0)
    if has_container:
        holds.note_container(image.id)
    assert holds.is_held(image, GRACE - 1) != has_container
    assert not holds.is_held(image, GRACE)
