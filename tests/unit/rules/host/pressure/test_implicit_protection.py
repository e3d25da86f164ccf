"""Nothing yields to a protection that no operator has asked for, and no data store is steered."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import DefaultHost, flat, leak

LEAK = leak(50, 100, 60, 10)
"""Meets the hard threshold after 280 s, and exhausts the host after 360 s."""
LOW = {"runtime": "docker", "labelled": True, "priority": -1000}


def run_host(fields, settings="candidates: auto"):
    """Return the victims, and the steered workloads."""
    curves = {"cause": LEAK, "batch": flat(6_000)}
    fields = {"cause": {"runtime": "docker"} | fields, "batch": LOW}
    host = DefaultHost(3_000, curves, fields, settings)
    victims = host.run(340, 5)
    return victims, [cause.pod.name for cause in host.harness.state.decision.steered]


@pytest.mark.parametrize("last_resort", ["steer", "evict"])
@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, (["batch"], [])),
        ({"implicit_protection": "Image"}, ([], [])),
        ({"implicit_protection": "AutoRemove"}, ([], ["cause"])),
        ({"implicit_protection": "AutoRemove", "image": "postgres"}, ([], [])),
    ],
)
def test_only_the_operator_makes_others_yield(fields, expected, last_resort):
    settings = f"candidates: auto\nlastResort: {last_resort}"
    assert run_host({"protected": True} | fields, settings) == expected


@pytest.mark.parametrize(
    "settings", ["candidates: labelled", "candidates: auto", "candidates: auto\nlastResort: evict"]
)
def test_unlisted_data_store_is_not_steered(settings):
    _, steered = run_host({"image": "postgres:18"}, settings)
    assert steered == []


@pytest.mark.parametrize(("program", "count"), [("mysqld", 0), ("postgres", 0), ("db-import", 1)])
def test_data_store_on_the_host_is_not_steered(program, count):
    host = DefaultHost(3_000, {"idle": flat(10)}, processes={program: LEAK})
    host.run(340, 5)
    assert len(host.harness.state.decision.steered) == count
