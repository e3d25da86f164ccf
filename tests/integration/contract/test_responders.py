"""Validation and ordering of the responders that a pod declares."""

from typing import Any

import pytest
from tests.integration.contract.conftest import NodeClient, pod

DEFAULT = "imperative-eviction.k8s.io/evictor"
DRAIN = {"name": "acme.io/drain", "priority": 10_000}


@pytest.mark.parametrize(
    ("declared", "field"),
    [
        ([{**DRAIN, "name": "drain"}], "[0].name"),
        ([{**DRAIN, "name": DEFAULT}], "[0].name"),
        ([{**DRAIN, "priority": 999}], "[0].priority"),
        ([{"name": "acme.io/drain"}], "[0].priority"),
        ([DRAIN, DRAIN], "[1]"),
        ([{**DRAIN, "startDeadlineSeconds": 0}], "[0].startDeadlineSeconds"),
        ([{**DRAIN, "name": f"acme.io/d{number}"} for number in range(11)], ""),
    ],
    ids=["no domain", "reserved", "low", "no priority", "duplicate", "zero deadline", "eleven"],
)
def test_invalid_declaration_is_rejected(
    client: NodeClient, declared: list[dict[str, Any]], field: str
) -> None:
    """The whole observation is rejected, so it causes no eviction."""
    web = pod("web", usage_mib=9, request_mib=1, evictionResponders=declared)
    client.observe(web, available_mib=400)
    assert client.await_rejection() == [("evaluator", f"pods[0].evictionResponders{field}")]
    assert client.evictions() == []


def test_order_is_priority_then_reversed_domain(
    client: NodeClient,
) -> None:
    names = ["b.org/x", "a.com/z", "a.com/b", "c.io/late"]
    declared = [{**DRAIN, "name": name} for name in names] + [
        {"name": "z.io/first", "priority": 100_000}
    ]
    client.observe(pod("web", usage_mib=9, request_mib=1, evictionResponders=declared))
    client.request("move-web")
    client.await_eviction()
    assert client.chain() == [
        ("z.io/first", "Active"),
        ("a.com/b", "Inactive"),
        ("a.com/z", "Inactive"),
        ("c.io/late", "Inactive"),
        ("b.org/x", "Inactive"),
        (DEFAULT, "Inactive"),
    ]
