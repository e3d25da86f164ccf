"""Validation and compilation of the `budgets` section."""

import pytest

from evictd.config import ConfigurationError, load_text, rules_of
from evictd.core.compiled_config import Budget, Portion

INVALID_AMOUNT = "is neither a number up to 10000 nor a percentage"


def test_budgets_compile_to_counts_and_percentages() -> None:
    text = """
budgets:
- {name: web, namespace: shop, selector: {matchLabels: {app: web}}, minAvailable: 2}
- {name: all, maxUnavailable: 25%}
- {name: one, maxUnavailable: "1"}
"""
    rules = rules_of(load_text(text, "f").configuration, "edge-7")
    assert rules.budgets == (
        Budget(
            name="web",
            namespace="shop",
            match_labels={"app": "web"},
            minimum_available=Portion(amount=2),
        ),
        Budget(name="all", maximum_unavailable=Portion(amount=25, is_percent=True)),
        Budget(name="one", maximum_unavailable=Portion(amount=1)),
    )


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        (
            "{name: web}",
            "f:1:11: budgets[0]: needs exactly one of minAvailable and maxUnavailable",
        ),
        (
            "{name: web, minAvailable: 1, maxUnavailable: 1}",
            "f:1:11: budgets[0]: needs exactly one of minAvailable and maxUnavailable",
        ),
        (
            "{name: web, minAvailable: 101%}",
            f"f:1:37: budgets[0].minAvailable: '101%' {INVALID_AMOUNT}",
        ),
        (
            "{name: web, minAvailable: -1}",
            f"f:1:37: budgets[0].minAvailable: '-1' {INVALID_AMOUNT}",
        ),
        (
            "{name: web, minAvailable: half}",
            f"f:1:37: budgets[0].minAvailable: 'half' {INVALID_AMOUNT}",
        ),
        ("{minAvailable: 1}", "f:1:11: budgets[0].name: is missing"),
        (
            "{name: a/b, minAvailable: 1}",
            ("f:1:18: budgets[0].name: 'a/b' is not a valid name: the name contains /, + or #"),
        ),
        (
            "{name: web, namespace: '', minAvailable: 1}",
            "f:1:34: budgets[0].namespace: '' is not a valid namespace: the name is empty",
        ),
        (
            "{name: a, minAvailable: 1}, {name: a, minAvailable: 1}",
            "f:1:46: budgets[1].name: the name 'a' is already used by budgets[0]",
        ),
        (
            "{name: a, minAvailable: 1, selector: {matchExpressions: []}}",
            (
                "f:1:49: budgets[0].selector.matchExpressions: unknown key; "
                "this section takes matchLabels"
            ),
        ),
    ],
)
def test_invalid_budget_is_rejected(entry: str, expected: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        load_text(f"budgets: [{entry}]", "f")
    assert [str(problem) for problem in caught.value.problems] == [expected]


@pytest.mark.parametrize("entry", ["minAvailable: 100%", "maxUnavailable: 0", "maxUnavailable: 0%"])
def test_budget_that_blocks_all_evictions_causes_warning(entry: str) -> None:
    """It may be intentional, but eviction requests would wait forever."""
    loaded = load_text(f"budgets: [{{name: web, {entry}}}]", "f")
    (warning,) = [item for item in loaded.warnings if item.path[0] == "budgets"]
    assert warning.text.endswith(
        "blocks every eviction of these workloads except for node pressure"
    )


def test_budget_count_is_limited() -> None:
    entries = ", ".join(f"{{name: n{index}, minAvailable: 1}}" for index in range(101))
    with pytest.raises(ConfigurationError, match="more than 100 entries"):
        load_text(f"budgets: [{entries}]", "f")
