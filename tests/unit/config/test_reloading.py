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
    updated = apply_reloadable(running, loaded)
    assert rules_of(updated, "edge") == rules_of(parse(rules), "edge")
    assert (updated.broker_password, updated.gateway) == ("old", running.gateway)
    assert list_pending_keys(updated, loaded) == ("brokerPassword", "gateway")
    assert [*describe_changes(running, updated)] == [
        "mode: default -> act",
        "evictionHard: changed",
        "lastResort: default -> none",
    ]


def test_serve_needs_a_restart_only_if_it_selects_other_nodes():
    assert list_pending_keys(parse("serve: [demo-*]"), parse("")) == ()
    assert list_pending_keys(parse("serve: []"), parse("")) == ("serve",)


def test_removed_setting_returns_to_its_default():
    running = parse("mode: act\nworkloads: {a: {}}")
    assert apply_reloadable(running, parse("")) == parse("")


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
        apply_reloadable(running, loaded)


CLEANUP = "reclaim: {unusedImages: {enabled: true, remove: [shop/*], keep: [shop/db]}}"


@pytest.mark.parametrize(
    "new",
    [
        "mode: act",
        "mode: act\nreclaim: {unusedImages: {enabled: true, remove: [shop/web]}}",
        "mode: act\nlastResort: evict\nreclaim: {truncateLogs: {enabled: true}}",
        f"{CLEANUP}\nimageGCHighThresholdPercent: 60\nimageGCLowThresholdPercent: 50",
        "notifications: {urls: ['ntfy://host/topic']}",
    ],
)
def test_cleanup_and_notification_settings_need_no_restart(new):
    assert apply_reloadable(parse(CLEANUP), parse(new)) == parse(new)


def test_changed_steps_are_named_but_urls_are_not():
    old = parse(f"{CLEANUP}\nnotifications: {{urls: ['ntfy://host/old']}}")
    new = parse(
        "reclaim: {unusedImages: {remove: [shop/*]}, truncateLogs: {enabled: true}}\n"
        "notifications: {urls: ['ntfy://host/new'], repeatInterval: 2h}"
    )
    assert [*describe_changes(old, new)] == [
        "reclaim.unusedImages.enabled: true -> false",
        "reclaim.unusedImages.keep: now empty",
        "reclaim.truncateLogs.enabled: false -> true",
        "notifications.urls: changed",
        "notifications.repeatInterval: 1h -> 2h",
    ]


@pytest.mark.parametrize("section", ["{{events: [{}]}}", "{{repeatInterval: {}}}", "{{{}: x}}"])
def test_error_hides_a_misplaced_notification_url(section):
    with pytest.raises(InputError, match=r"ntfy://\(not shown\)") as caught:
        parse("notifications: " + section.format("'ntfy://host/topic'"))
    assert "topic" not in str(caught.value)


@pytest.mark.parametrize(
    ("content", "url", "count"), [("", "a://own", 0), ("urls: ['a://other']", "a://other", 1)]
)
def test_urls_that_the_notifications_file_replaces_get_a_warning(tmp_path, content, url, count):
    (tmp_path / "urls").write_text(content)
    variables = {"EVICTD_NOTIFICATIONS_FILE": str(tmp_path / "urls")}
    loaded = load_text("notifications: {urls: ['a://own']}", "f", variables=variables)
    assert loaded.configuration.notifications.urls == (url,)
    assert ["is ignored because" in item.text for item in loaded.warnings] == [True] * count
