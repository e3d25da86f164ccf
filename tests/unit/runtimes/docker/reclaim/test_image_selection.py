"""Which images are removed, in which order, and why the others are kept."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from evictd.runtimes.docker.models.images import ImageSummary
from evictd.runtimes.docker.reclaim.image_names import matches_any, references_of
from evictd.runtimes.docker.reclaim.image_selection import ImageFacts, select_images, summarize_kept
from evictd.runtimes.settings import KeepList, UnusedImages

WEEK = 7 * 24 * 3600.0
SETTINGS = UnusedImages(
    unused_seconds=WEEK,
    minimum_age_seconds=WEEK,
    patterns=("shop/*",),
    keep_newest=2,
    grace_seconds=120,
)


def image(names: str, age: float = 1000, **facts: Any) -> ImageFacts:
    """Build an image that arrived `age` seconds ago. Its ID is its first name."""
    ages = dict.fromkeys(("unused_seconds", "idle_seconds", "arrived_seconds"), age)
    references = tuple(names.split())
    return ImageFacts(**{"id": references[0], "references": references, **ages, **facts})


def select(*images: ImageFacts, **settings: Any) -> tuple[list[str], dict[str, str]]:
    selection = select_images(images, structs.replace(SETTINGS, **settings))
    kept = {item.id: str(reason) for item, reason in selection.kept}
    return [item.id for item in selection.removable], kept


def test_newest_images_of_each_repository_are_kept() -> None:
    web = [image(f"shop/web:{number}", 1000 - number) for number in range(1, 5)]
    removable, kept = select(*web, image("shop/db:1", 9000))
    assert removable == ["shop/web:1", "shop/web:2"]
    assert kept == dict.fromkeys(("shop/web:3", "shop/web:4", "shop/db:1"), "Newest")


def test_rollback_makes_an_old_build_the_newest() -> None:
    old, new = image("shop/a:1", 200, created_seconds=WEEK), image("shop/a:2", created_seconds=1000)
    assert select(old, new, keep_newest=1)[0] == ["shop/a:2"]


def test_engine_times_order_images_that_predate_tracking() -> None:
    unknown = float("inf")
    images = [
        image("shop/a:tagged", unknown, created_seconds=WEEK, tagged_seconds=10),
        image("shop/a:older", unknown, created_seconds=900),
        image("shop/a:oldest", unknown, created_seconds=9000),
    ]
    assert select(*images, keep_newest=1)[0] == ["shop/a:oldest", "shop/a:older"]


def test_least_recently_used_image_goes_first() -> None:
    job, other = image("shop/a:1", 9000, unused_seconds=300), image("shop/a:2", 1000)
    assert select(job, other, keep_newest=0)[0] == ["shop/a:2", "shop/a:1"]


@pytest.mark.parametrize(
    ("facts", "reason", "setting"),
    [
        (image("shop/a:1", is_needed=True), "InUse", None),
        (image("shop/a:1 shop/a:stable"), "KeepPattern", "keep"),
        (image("shop/a:1", 119), "GracePeriod", "gracePeriod"),
        (image("shop/a:1 backup:1"), "PartlyMatched", "remove"),
        (image("tool:1", 2 * WEEK), "NotPulled", "remove"),
        (image("redis:7", WEEK - 1, is_pulled=True), "RecentlyUsed", "unusedFor"),
        (image("redis:7", WEEK, is_pulled=True, tagged_seconds=9), "RecentlyAdded", "minimumAge"),
    ],
)
def test_kept_image_names_its_setting(facts: ImageFacts, reason: str, setting: str | None) -> None:
    settings = structs.replace(SETTINGS, keep_newest=0, kept=KeepList(patterns=("*:stable",)))
    (kept,) = summarize_kept(select_images([facts], settings).kept)
    assert (kept.reason, kept.setting) == (reason, setting and f"reclaim.unusedImages.{setting}")
    assert (kept.setting or "") in kept.message


def test_partly_matched_image_falls_under_the_general_rule() -> None:
    facts = image("shop/a:1 mirror/a:1", WEEK, is_pulled=True)
    assert select(facts, keep_newest=0)[0] == ["shop/a:1"]
    assert select(facts)[1] == {"shop/a:1": "Newest"}


def test_base_of_a_kept_image_keeps_its_name() -> None:
    layer = ImageFacts(id="layer", parent_id="shop/base:1")
    images = (image("shop/base:1"), layer, image("tool:1", parent_id="layer"))
    assert select(*images, keep_newest=0) == ([], {"shop/base:1": "Base", "tool:1": "NotPulled"})


@pytest.mark.parametrize(
    ("name", "pattern", "matches"),
    [
        ("docker.io/library/redis:7", "redis:*", True),
        ("redis:7", "docker.io/library/redis", True),
        ("shop/web:1", "docker.io/shop/*", True),
        ("localhost/shop/web:1", "shop/*", True),
        ("registry.local:5000/web@sha256:1", "registry.local:5000/web", True),
        ("registry.local:5000/web:1", "web", False),
        ("registry.local:5000/web:1", "docker.io/*", False),
        ("localhost/web:1", "docker.io/*", False),
        ("redis:7", "*/*", False),
        ("webhook:1", "web", False),
    ],
)
def test_patterns_accept_each_engines_spelling(name: str, pattern: str, matches: bool) -> None:
    assert matches_any(name, [pattern]) is matches


def test_pull_by_digest_is_a_name_of_its_own() -> None:
    summary = ImageSummary(id="1", repo_tags=("a:1", "b@sha256:2"), repo_digests=("a@sha256:1",))
    assert references_of(summary) == ("a:1", "b@sha256:2")


@given(st.lists(st.tuples(st.integers(0, 400), st.integers(0, 9), st.booleans()), max_size=9))
def test_removal_spares_what_is_needed_and_takes_children_first(
    rows: list[tuple[int, int, bool]],
) -> None:
    images = [
        image(f"shop/a:{number}", age, is_needed=needed, parent_id=f"shop/a:{number + 1 + step}")
        for number, (age, step, needed) in enumerate(rows)
    ]
    removable, kept = select(*images)
    assert sorted((*removable, *kept)) == sorted(item.id for item in images)
    assert len(kept) >= min(len(images), SETTINGS.keep_newest)
    for item in images:
        if item.is_needed or item.idle_seconds < SETTINGS.grace_seconds:
            assert item.id in kept
        if item.parent_id in removable:
            assert removable.index(item.id) < removable.index(item.parent_id)
