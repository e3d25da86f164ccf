"""Warnings about workloads that miss an entry which seems to be meant for them."""

from datetime import UTC, datetime

import pytest

from evictd.config import load_text
from evictd.config.validation.patterns import match_warnings
from evictd.interfaces.views.configuration.running_configuration import describe_missed_workloads
from evictd_schemas import Observation, Pod

RESTART, LOW, PROTECT = "{restartAbove: 80%}", "{priority: low}", "{protect: true}"


def observe(count):
    pods = tuple(
        Pod(namespace="shop", name=f"web-{number + 1}", uid=str(number), service="web")
        for number in range(count)
    )
    return Observation(node="edge", time=datetime.now(UTC), signals={}, pods=pods)


def list_warnings(entries, count=2):
    """Return what `config check` and `reload` print for this many replicas of `shop/web`."""
    loaded = load_text(f"workloads: {{{entries}}}", "f")
    running = match_warnings(loaded.configuration, observe(count))
    return [*(item.text for item in loaded.warnings), *(text for _, text in running)]


@pytest.mark.parametrize(
    ("first", "later", "count"),
    [
        ("shop/web", "shop/*", 0),
        ("shop/web", "shop/*", 2),
        ("shop/web", "web", 2),
        ("web", "shop/*", 2),
        ("*/web", "shop/w*", 2),
        ("shop/web-2", "shop/web", 2),
    ],
)
def test_restart_level_that_hides_a_later_entry_is_reported_once(first, later, count):
    (warning,) = list_warnings(f"'{first}': {RESTART}, '{later}': {LOW}", count)
    assert f"so the later entry '{later}' does not apply" in warning


@pytest.mark.parametrize(
    "entries",
    [
        f"shop/web: {{restartAbove: 80%, priority: low}}, 'shop/*': {LOW}",
        f"shop/web: {{restartAbove: 80%, enable: false}}, 'shop/*': {LOW}",
        f"shop/web: {RESTART}, '*': {{restartAbove: 90%}}",
        f"shop/web: {RESTART}, 'jobs/*': {LOW}",
        f"shop/web-1: {PROTECT}, shop/web-2: {PROTECT}",
        f"shop/web-1: {PROTECT}, shop/web: {LOW}",
        f"shop/web-1: {PROTECT}, 'shop/web-*': {LOW}",
    ],
)
def test_deliberate_entries_are_not_reported(entries):
    assert list_warnings(entries) == []


@pytest.mark.parametrize("rest", ["", f"'shop/*': {LOW}", f"shop/web: {RESTART}"])
def test_replica_beyond_the_protected_ones_is_reported(rest):
    entries = f"shop/web-1: {PROTECT}, shop/web-2: {PROTECT}, {rest}"
    (warning,) = list_warnings(entries, 3)
    assert warning.endswith("not shop/web-3; the entry 'shop/web' covers every replica")
    configuration = load_text(f"workloads: {{{entries}}}", "f").configuration
    in_status = list(describe_missed_workloads(configuration, observe(3)))
    assert in_status == [f"the entry 'shop/web-2' {warning}"]
