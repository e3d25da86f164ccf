"""Which entries of a `keep` list can match anything."""

import pytest

from evictd.core.disk.keep_entries import can_match
from evictd.core.protocol.orders import OPT_IN_RECLAIM_STEPS

LISTS = ("a, b", "a,b", "a b", "a;b", "a|b", "a\nb", "shop/{a,b}")
PASTED = ("", " a", "a\u00a0", "\u200ba", "“a”", "'a'", "-a", "/a", "job\u2013a", "${NAME}")
PATTERNS = ("shop/", "shop//a", "shop\\a", "a[1", "^a$", "shop/.*", "!a", "https://host/a")


@pytest.mark.parametrize("entry", [*LISTS, *PASTED, *PATTERNS])
def test_malformed_entry_is_rejected_in_every_list(entry):
    assert not any(can_match(step, entry) for step in OPT_IN_RECLAIM_STEPS)


@pytest.mark.parametrize(
    ("entry", "is_image", "is_container"),
    [
        ("*", True, True),
        ("shop/web-[!1]?", True, True),
        ("0123456789ab", True, True),
        ("sha256:0123456789ab", True, False),
        ("Registry.local:5000/team/web:RC_1", True, False),
        ("web:1@sha256:0123", True, False),
        ("*:stable", True, False),
        ("a/b/c", True, False),
        ("_/Job.1", False, True),
        ("shop/Backup", False, True),
        ("web:1:2", False, False),
    ],
)
def test_images_and_containers_have_different_names(entry, is_image, is_container):
    assert can_match("unusedImages", entry) is is_image
    assert can_match("deadContainers", entry) is can_match("truncateLogs", entry) is is_container
