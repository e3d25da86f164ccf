"""The settings that select images and start their garbage collection."""

import pytest

from evictd.config import ConfigurationError, load_text, rules_of
from evictd.core.disk.image_gc import ImageGCPolicy
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.settings import compile_reclaim_settings

ENABLED = {"EVICTD_RECLAIM": "{unusedImages: {enabled: true}}"}
HIGH, LOW = "imageGCHighThresholdPercent", "imageGCLowThresholdPercent"


def load_policy(text: str, **variables: str) -> ImageGCPolicy | None:
    return rules_of(load_text(text, "f", variables=variables).configuration, "edge").image_gc


def test_garbage_collection_needs_image_removal() -> None:
    assert load_policy(f"{HIGH}: 90") is None
    assert load_policy("", **ENABLED) == ImageGCPolicy(high_percent=85, low_percent=80)
    assert load_policy(f"{HIGH}: 100", **ENABLED) is None


@pytest.mark.parametrize(
    "text",
    [
        f"{HIGH}: 70\n{LOW}: 0",
        f"kind: KubeletConfiguration\n{HIGH}: 70\n{LOW}: 0",
        "kubelet-arg: [image-gc-high-threshold=70, image-gc-low-threshold=0]",
        "--eviction-hard= --image-gc-high-threshold 70 --image-gc-low-threshold=0",
        "kubeletConfig: {imageGcHighThresholdPercent: 70, imageGcLowThresholdPercent: 0}",
    ],
)
def test_thresholds_are_read_from_kubelet_files(text: str) -> None:
    assert load_policy(text, **ENABLED) == ImageGCPolicy(high_percent=70, low_percent=0)


def test_thresholds_are_read_from_the_environment() -> None:
    policy = load_policy("", EVICTD_IMAGE_GC_HIGH_THRESHOLD_PERCENT="95", **ENABLED)
    assert policy == ImageGCPolicy(high_percent=95)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (f"{HIGH}: 101", f"f:1:30: {HIGH}: 101 must be between 0 and 100"),
        (f"{LOW}: -1", f"f:1:29: {LOW}: -1 must be between 0 and 100"),
        (f"{LOW}: 85", f"f:1:29: {LOW}: 85 must be less than {HIGH}, which is 85"),
        (f"{HIGH}: 80", f"80 must be greater than {LOW}, which defaults to 80; set both"),
        ("reclaim: {unusedImages: {keepNewest: -1}}", "keepNewest: must not be negative"),
        (
            "reclaim: {unusedImages: {remove: ['a/*, b/*']}}",
            "remove[0]: 'a/*, b/*' matches no image",
        ),
        ("reclaim: {unusedImages: {remove: ['']}}", "remove[0]: '' matches no image"),
        ("reclaim: {unusedImages: {gracePeriod: soon}}", "'soon' is not a valid duration"),
        ("reclaim: {buildCache: {unusedFor: -1h}}", "unusedFor: must not be negative"),
    ],
)
def test_invalid_setting_is_rejected(text: str, problem: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        load_text(text, "f")
    assert problem in str(caught.value)


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (f"{HIGH}: 90", [HIGH]),
        (f"kind: KubeletConfiguration\n{HIGH}: 90", []),
        ("reclaim: {buildCache: {unusedFor: 1h}}", []),
        ("reclaim: {unusedImages: {enabled: true, remove: [a], gracePeriod: 5m}}", []),
        ("reclaim: {unusedImages: {enabled: true, remove: [a], keepNewest: 0}}", ["keepNewest"]),
    ],
)
def test_warnings(text: str, keys: list[str]) -> None:
    assert [warning.path[-1] for warning in load_text(text, "f").warnings] == keys


@pytest.mark.parametrize(
    ("options", "seconds"),
    [("", 120), ("unusedFor: 5s", 5), ("unusedFor: 5s, gracePeriod: 1h", 3600)],
)
def test_default_grace_period_does_not_exceed_unused_for(options: str, seconds: int) -> None:
    text = f"reclaim: {{buildCache: {{unusedFor: 1h}}, unusedImages: {{enabled: true, {options}}}}}"
    compiled = compile_reclaim_settings(load_text(text, "f").configuration)
    assert compiled.unused_images is not None
    assert (compiled.unused_images.grace_seconds, compiled.build_cache_seconds) == (seconds, 3600)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("mode: act", 0),
        ("reclaim: {buildCache: {unusedFor: 24h}}", 86_400),
        ("profile: kubelet", 86_400),
    ],
)
def test_build_cache_of_any_age_is_pruned_by_default(text: str, seconds: int) -> None:
    configuration = load_text(text, "f").configuration
    assert compile_reclaim_settings(configuration).build_cache_seconds == seconds


@pytest.mark.parametrize(
    ("section", "steps"),
    [
        ("danglingImages: {enabled: false}", {"buildCache"}),
        ("buildCache: {enabled: false}", {"danglingImages"}),
        ("danglingImages: {enabled: false}, buildCache: {enabled: false}", set()),
    ],
)
def test_default_steps_can_be_turned_off(section: str, steps: set[str]) -> None:
    loaded = load_text(f"reclaim: {{{section}}}", "f")
    options = compile_reclaim_settings(loaded.configuration)
    assert not loaded.warnings
    assert rules_of(loaded.configuration, "edge").reclaim_steps == tuple(steps)
    assert DockerRuntime(Engine("unix:///unused"), reclaims=options).reclaim_steps == steps


@pytest.mark.parametrize(
    ("section", "seconds"),
    [
        ("unusedImages: {enabled: true}", 300),
        ("unusedImages: {enabled: true, gracePeriod: 30s}", 30),
        ("unusedImages: {enabled: true, gracePeriod: 30s}, danglingImages: {gracePeriod: 0s}", 0),
    ],
)
def test_grace_period_of_dangling_images(section: str, seconds: int) -> None:
    configuration = load_text(f"reclaim: {{{section}}}", "f").configuration
    assert compile_reclaim_settings(configuration).dangling_grace_seconds == seconds
