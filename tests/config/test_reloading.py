"""Which settings a reload applies, and how it describes them."""

import pytest
from msgspec import structs

from evictd.config import load_text, rules_of
from evictd.config.reloading import apply_reloadable, describe_changes, list_pending_keys
from evictd.core.errors import InputError


def parse(text):
    return load_text(text, "f").configuration


def test_eviction_settings_are_applied_and_the_rest_waits_for_a_restart():
    rules = "mode: act\nevictionHard: {memory.available: 1Gi}\nlastResort: none\n"
    running = parse("brokerPassword: old\nbroker: mqtt://a:1\n")
    loaded = parse(f"{rules}brokerPassword: new\nbroker: mqtt://a:1\ngateway: {{enabled: false}}")
    updated = apply_reloadable(running, loaded, "edge")
    assert rules_of(updated, "edge") == rules_of(parse(rules), "edge")
    assert (updated.broker_password, updated.gateway) == ("old", running.gateway)
    assert list_pending_keys(updated, loaded) == ("brokerPassword", "gateway")
    assert [*describe_changes(running, updated)] == [
        "mode: default -> act",
        "evictionHard: changed",
        "lastResort: default -> none",
    ]


def test_removed_setting_returns_to_its_default():
    running = parse("mode: act\nworkloads: {a: {}}")
    assert apply_reloadable(running, parse(""), "edge") == parse("")


@pytest.mark.parametrize(
    ("new", "changes"),
    [
        ("{a: {}, b*: {}}", []),
        ("{b*: {}, a: {}}", ["reordered"]),
        ("{c: {}, a: {protect: true}}", ["added c", "changed a", "removed b*"]),
    ],
)
def test_workload_entries_are_named(new, changes):
    old = parse("workloads: {a: {}, b*: {}}")
    described = describe_changes(old, parse(f"workloads: {new}"))
    assert [*described] == [f"workloads: {change}" for change in changes]


def test_kubernetes_defaults_are_not_applied_to_a_host():
    running = parse("mode: act")
    loaded = parse("mode: act\nnode: n1\nsources: {runtimes: {kubernetes: {enabled: true}}}")
    assert structs.replace(loaded, sources=running.sources, node=None) != running
    with pytest.raises(InputError, match="restart evictd"):
        apply_reloadable(running, loaded, "edge")


CLEANUP = "reclaim: {unusedImages: {enabled: true, remove: [shop/*]}}"
NARROWER_CLEANUP = "reclaim: {unusedImages: {enabled: true, remove: [shop/web]}}"
CLEANUP_WITH_KEEP = "reclaim: {unusedImages: {enabled: true, remove: [shop/*], keep: [shop/db]}}"


@pytest.mark.parametrize("act", ["mode: act", "nodes: [{match: edge, mode: act}]"])
@pytest.mark.parametrize("cleanup", [NARROWER_CLEANUP, ""])
def test_act_mode_does_not_start_with_outdated_cleanup_settings(act, cleanup):
    with pytest.raises(InputError, match=r"previous reclaim settings.*restart evictd"):
        apply_reloadable(parse(CLEANUP), parse(f"{act}\n{cleanup}"), "edge")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("mode: act", "mode: observe"),
        ("mode: act", "mode: act\nworkloads: {db: {protect: true}}"),
        ("mode: observe", "mode: dry-run"),
        ("mode: observe", "nodes: [{match: other, mode: act}]"),
    ],
)
def test_outdated_cleanup_settings_block_no_other_change(old, new):
    running, loaded = parse(f"{old}\n{CLEANUP}"), parse(f"{new}\n{NARROWER_CLEANUP}")
    assert apply_reloadable(running, loaded, "edge") == parse(f"{new}\n{CLEANUP}")


def test_image_cleanup_thresholds_are_applied():
    loaded = parse(f"{CLEANUP}\nimageGCHighThresholdPercent: 60\nimageGCLowThresholdPercent: 50")
    assert apply_reloadable(parse(CLEANUP), loaded, "edge") == loaded


@pytest.mark.parametrize(
    ("old", "new", "applied"),
    [
        (CLEANUP, CLEANUP_WITH_KEEP, CLEANUP_WITH_KEEP),
        (CLEANUP_WITH_KEEP, CLEANUP, CLEANUP),
        (CLEANUP_WITH_KEEP, NARROWER_CLEANUP, CLEANUP_WITH_KEEP),
        (CLEANUP_WITH_KEEP, "", CLEANUP_WITH_KEEP),
        (CLEANUP, "reclaim: {unusedImages: {keep: [shop/db]}}", CLEANUP_WITH_KEEP),
    ],
)
def test_keep_list_is_applied_but_only_grows_while_its_step_awaits_a_restart(old, new, applied):
    assert apply_reloadable(parse(old), parse(new), "edge") == parse(applied)
