"""When a workload counts as being at its own PID limit."""

import pytest

from evictd.collector.sources.pids import read_reached_limit


@pytest.mark.parametrize(
    ("limit", "count", "refused", "expected"),
    [
        ("100", 100, 0, 100),
        ("100", 96, 3, 100),
        ("100", 96, 0, None),
        ("100", 50, 3, None),
        ("max", 100, 3, None),
    ],
)
def test_limit_is_reached_when_full_or_nearly_full_after_a_refusal(
    tmp_path, limit, count, refused, expected
):
    (tmp_path / "pids.max").write_text(f"{limit}\n")
    (tmp_path / "pids.events").write_text(f"max {refused}\n")
    assert read_reached_limit(str(tmp_path), count) == expected
