"""Size limits of maps."""

import pytest

from evictd.core.bounded import drop_oldest, keep_newest, store_recent


@pytest.mark.parametrize(("limit", "expected"), [(0, ""), (2, "bc"), (3, "abc"), (9, "abc")])
def test_newest_entries_remain(limit, expected):
    entries = dict.fromkeys("abc")
    assert "".join(keep_newest(entries, limit)) == expected
    assert len(entries) == 3
    drop_oldest(entries, limit)
    assert "".join(entries) == expected


def test_storing_again_renews_an_entry():
    entries = {}
    for value, key in enumerate("abac"):
        store_recent(entries, key, value, 2)
    assert list(entries.items()) == [("a", 2), ("c", 3)]
