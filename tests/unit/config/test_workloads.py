"""Parsing, errors and warnings of the `workloads` section."""

import pytest

from evictd.config import ConfigurationError, load_text
from evictd.runtimes.settings import WorkloadSettings, build_settings_lookup
from evictd_schemas import DeclaredResponder

HOOK = "responders:\n- {name: acme.io/hook, webhook: 'http://127.0.0.1:1/'}\n"
ENTRY = 'workloads["shop/web"]'
INVALID_PRIORITY = "is neither a whole number nor one of low, normal, high"


def workload_yaml(entry: str) -> str:
    return f"workloads:\n  shop/web: {entry}\n"


@pytest.mark.parametrize(
    ("priority", "number"),
    [("low", -1000), ("normal", 0), ("HIGH", 1000), ("7", 7), ("-7", -7), ('"7"', 7)],
)
def test_priority_accepts_numbers_and_names(priority: str, number: int) -> None:
    configuration = load_text(workload_yaml(f"{{priority: {priority}}}"), "f").configuration
    assert build_settings_lookup(configuration)("shop", "web") == WorkloadSettings(priority=number)


def test_dependencies_default_to_same_namespace() -> None:
    text = workload_yaml(
        "{dependsOn: [db, blog/cache], group: front, action: restart, enable: true}"
    )
    settings = build_settings_lookup(load_text(text, "f").configuration)("shop", "web")
    assert settings == WorkloadSettings(
        depends_on=("shop/db", "blog/cache"), group="front", action="restart", enable=True
    )


def test_webhooks_apply_by_namespace_without_making_workloads_candidates() -> None:
    text = (
        HOOK
        + "- {name: acme.io/far, webhook: 'http://127.0.0.1:2/', namespaces: [blog]}\n"
        + "- {name: acme.io/drain, command: ['true']}\n"
    )
    settings = build_settings_lookup(load_text(text, "f").configuration)("shop", "web")
    hook = DeclaredResponder(name="acme.io/hook", priority=10_000)
    assert settings == WorkloadSettings(named=False, webhooks=(hook,))


@pytest.mark.parametrize(
    ("entry", "problem"),
    [
        ("{priority: urgent}", f"2:24: {ENTRY}.priority: 'urgent' {INVALID_PRIORITY}"),
        (
            "{action: pause}",
            f"2:22: {ENTRY}.action: 'pause' is not one of restart, stop, webhook",
        ),
        (
            "{restore: sometimes}",
            f"2:23: {ENTRY}.restore: 'sometimes' is not one of auto, manual, never",
        ),
        (
            "{group: a/b}",
            (f"2:21: {ENTRY}.group: 'a/b' is not a valid group name: the name contains /, + or #"),
        ),
        (
            "{dependsOn: [db, shop//db]}",
            (f"2:30: {ENTRY}.dependsOn[1]: 'shop//db' is neither a name nor a namespace/name"),
        ),
        (
            "{dependsOn: db}",
            (
                f"2:25: {ENTRY}.dependsOn: expected a list, got a single value; write a list "
                "as [a, b]"
            ),
        ),
    ],
)
def test_invalid_entry_is_rejected(entry: str, problem: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        load_text(workload_yaml(entry), "f")
    assert [str(item) for item in caught.value.problems] == [f"f:{problem}"]


@pytest.mark.parametrize(
    ("text", "warnings"),
    [
        (
            workload_yaml("{action: webhook}"),
            [
                (
                    f"f:2:22: {ENTRY}.action: no responder has a webhook, so only a hard eviction "
                    "stops this workload"
                )
            ],
        ),
        (workload_yaml("{action: webhook}") + HOOK, []),
        (
            workload_yaml("{enable: false, protect: false}"),
            [
                (
                    f"f:2:38: {ENTRY}.protect: has no effect because enable: false already "
                    "protects this workload"
                )
            ],
        ),
        (workload_yaml("{enable: false, protect: true}"), []),
    ],
)
def test_ineffective_setting_causes_warning(text: str, warnings: list[str]) -> None:
    assert [str(item) for item in load_text(text, "f").warnings] == warnings
