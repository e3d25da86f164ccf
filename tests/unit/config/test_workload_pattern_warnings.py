"""Protection that does not take effect is reported."""

import pytest
from tests.unit.config.observed_host import observe_host, pod, warnings


@pytest.mark.parametrize(
    ("entries", "message"),
    [
        ("shop/DB: {protect: true}", "protects nothing; did you mean shop/db?"),
        ("shop-db-1: {protect: true}", "protects nothing; did you mean shop/db?"),
        ("vault*: {enable: false}", "protects nothing; `evictd get workloads`"),
        ("shop/*: {}, db: {protect: true}", "does not protect shop/db: 'shop/*' matches first"),
    ],
)
def test_ineffective_protection_is_reported(entries: str, message: str) -> None:
    (warning,) = warnings(f"workloads: {{{entries}}}", observe_host(pod("db")))
    assert message in warning


def test_effective_protection_is_not_reported() -> None:
    assert warnings("workloads: {db: {protect: true}, shop/*: {}}", observe_host(pod("db"))) == []


def test_incomplete_list_is_mentioned() -> None:
    (warning,) = warnings("workloads: {db: {protect: true}}", observe_host(complete=False))
    assert "the workload list is incomplete" in warning
