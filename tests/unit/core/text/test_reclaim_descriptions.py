"""How events name what a reclaim deleted or truncated."""

from evictd.core.text.reclaim_descriptions import describe_freed
from evictd_schemas import StepOutcome


def test_items_are_named_even_if_nothing_was_freed() -> None:
    images = tuple(f"web:{number}" for number in range(20))
    steps = (
        StepOutcome(step="danglingImages"),
        StepOutcome(step="buildCache", taken=("k3j", "9xq"), taken_total=2),
        StepOutcome(step="unusedImages", taken=images, taken_total=25),
        StepOutcome(step="deadContainers", taken=("_/job",), taken_total=1),
        StepOutcome(step="truncateLogs", taken=("shop/app", "shop/proxy"), taken_total=2),
    )
    assert describe_freed("nodefs.available", steps).split("; ") == [
        "deleted 2 build cache records",
        f"deleted the images {', '.join(images[:10])} and 15 more",
        "deleted the exited container _/job",
        "truncated the logs of shop/app, shop/proxy",
        "reclaimed 0 bytes",
    ]
