"""Defaults, errors and warnings of the `reclaim` section."""

import pytest

from evictd.config import ConfigurationError, load_text, rules_of
from evictd.runtimes.settings import (
    DeadContainers,
    KeepList,
    LongLogs,
    ReclaimOptions,
    UnusedImages,
    compile_reclaim_settings,
)

WEEK_SECONDS = 7 * 24 * 3600.0


def load_reclaim_options(text: str) -> ReclaimOptions:
    return compile_reclaim_settings(load_text(text, "f").configuration)


def warnings(text: str) -> list[str]:
    return [str(warning) for warning in load_text(text, "f").warnings]


def test_optional_steps_are_disabled_by_default() -> None:
    assert load_reclaim_options("") == ReclaimOptions()
    assert load_reclaim_options("reclaim: {unusedImages: {keep: [a]}}") == ReclaimOptions(
        keep_lists={"unusedImages": KeepList(patterns=("a",))}
    )


def test_ages_default_to_one_week() -> None:
    text = "reclaim: {unusedImages: {enabled: true}, deadContainers: {enabled: true},"
    assert load_reclaim_options(text + " truncateLogs: {enabled: true}}") == ReclaimOptions(
        unused_images=UnusedImages(
            unused_seconds=WEEK_SECONDS,
            minimum_age_seconds=WEEK_SECONDS,
            keep_newest=3,
            grace_seconds=120,
        ),
        dead_containers=DeadContainers(exited_seconds=WEEK_SECONDS),
        long_logs=LongLogs(above_bytes=100 << 20),
    )
    configured = load_reclaim_options(
        "reclaim: {unusedImages: {enabled: true, unusedFor: 48h, minimumAge: 1h, keep: ['db:*']}}"
    )
    assert configured.unused_images == UnusedImages(
        unused_seconds=48 * 3600,
        minimum_age_seconds=3600,
        kept=KeepList(patterns=("db:*",)),
        keep_newest=3,
        grace_seconds=120,
    )


def test_steps_run_from_least_to_most_destructive() -> None:
    text = "reclaim: {truncateLogs: {enabled: true}, unusedImages: {enabled: true}}"
    steps = rules_of(load_text(text, "f").configuration, "edge").reclaim_steps
    assert steps == ("danglingImages", "buildCache", "unusedImages", "truncateLogs")


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (
            "reclaim: {unusedImages: {unusedFor: 7y}}",
            (
                "f:1:37: reclaim.unusedImages.unusedFor: '7y' is not a valid duration; use a "
                "value such as 7d or 36h"
            ),
        ),
        (
            "reclaim: {deadContainers: {exitedFor: -1h}}",
            "f:1:39: reclaim.deadContainers.exitedFor: must not be negative",
        ),
        (
            "reclaim: {truncateLogs: {above: 100MB}}",
            (
                "f:1:33: reclaim.truncateLogs.above: '100MB' is not a valid quantity; did you"
                " mean 100M?"
            ),
        ),
        (
            "reclaim: {truncateLogs: {above: -1}}",
            "f:1:33: reclaim.truncateLogs.above: must not be negative",
        ),
        (
            "reclaim: {truncateLogs: {enable: true}}",
            "f:1:26: reclaim.truncateLogs.enable: unknown key; did you mean enabled?",
        ),
        (
            "workloads: {web: {enabled: true}}",
            "f:1:19: workloads.web.enabled: unknown key; did you mean enable?",
        ),
        (
            "reclaim: {images: {}}",
            "f:1:11: reclaim.images: unknown key; did you mean unusedImages?",
        ),
    ],
)
def test_invalid_option_is_rejected(text: str, problem: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        load_text(text, "f")
    assert str(caught.value).splitlines()[-1] == problem


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        (
            "reclaim: {unusedImages: {unusedFor: 48h}}",
            ("f:1:11: reclaim.unusedImages: has no effect unless you set enabled: true"),
        ),
        (
            "reclaim: {unusedImages: {enabled: true, unusedFor: 1h}}",
            (
                "f:1:52: reclaim.unusedImages.unusedFor: 1h is less than a day and could "
                "remove what a nightly job needs"
            ),
        ),
        (
            "reclaim: {truncateLogs: {enabled: true, above: 10k}}",
            "f:1:48: reclaim.truncateLogs.above: 10k would truncate even very small logs",
        ),
        (
            "profile: kubelet\nreclaim: {truncateLogs: {enabled: true}}",
            ("f:2:1: reclaim: has no effect in profile kubelet, which uses its own reclaim steps"),
        ),
    ],
)
def test_suspicious_option_causes_warning(text: str, warning: str) -> None:
    assert warnings(text) == [warning]


def test_reasonable_options_cause_no_warning() -> None:
    text = "reclaim: {unusedImages: {enabled: true, unusedFor: 336h}, deadContainers: {}}"
    assert warnings(text) == []
