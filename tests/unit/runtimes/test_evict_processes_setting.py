"""How `evictProcesses` combines from the top level, entries and labels."""

import pytest

from evictd.config import load_text, rules_of
from evictd.core.workload_rules.processes import find_scope
from evictd.runtimes.docker.container_to_pod import build_pod
from evictd.runtimes.docker.labels import EVICT_PROCESSES, PROTECT, parse_labels
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.docker.protection import OwnComponents
from evictd.runtimes.settings import build_settings_lookup

ON = {EVICT_PROCESSES: "true"}


def scope_of(entries, labels, image_labels):
    configuration = load_text(
        f"evictProcesses: true\nworkloads: {{{entries}}}", "test"
    ).configuration
    pod = build_pod(
        ContainerDetails(id="a" * 64, name="/shop-web-1"),
        WorkloadName(namespace="shop", name="web"),
        parse_labels(labels, image_labels, "shop"),
        build_settings_lookup(configuration),
        OwnComponents(),
        product="docker",
    )
    return find_scope(rules_of(configuration, "edge"), pod)


@pytest.mark.parametrize(
    ("entries", "labels", "scope"),
    [
        ("", {}, "None"),
        ("web: {}", {}, "Servers"),
        ("web: {evictProcesses: false}", ON, "None"),
        ("web: {}", {EVICT_PROCESSES: "maybe"}, "None"),
        ("web: {}", {EVICT_PROCESSES: ""}, "None"),
        ("", ON, "Workers"),
        ("web: {action: stop}", {}, "None"),
        ("web: {}", {"evictd.restore": "auto"}, "None"),
        ("web: {restore: never}", ON, "Workers"),
        ("web: {evictProcesses: true}", {"evictd.action": "restart"}, "Workers"),
        ("web: {protect: true}", {}, "None"),
        ("web: {evictProcesses: true}", {PROTECT: "true"}, "Workers"),
        ("'w*': {evictProcesses: true}", {PROTECT: "true"}, "None"),
        ("'w*': {evictProcesses: true}, shop-web-1: {protect: true}", {}, "None"),
        ("'w*': {evictProcesses: true, protect: false}, shop-web-1: {protect: true}", {}, "None"),
        ("'w*': {evictProcesses: true, protect: true}", {}, "Workers"),
        ("web: {evictProcesses: true}", {"evictd.role": "broker"}, "None"),
    ],
)
def test_scope(entries, labels, scope):
    assert scope_of(entries, labels, {}) == scope


def test_image_cannot_enable_it():
    assert scope_of("", ON, ON) == scope_of("web: {protect: true}", ON, ON) == "None"
