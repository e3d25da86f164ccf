"""`config check` says where `evictProcesses` applies, and warns where it has no effect."""

import pytest
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, pod_of

from evictd.app.host_sample import HostSample
from evictd.config import load_text
from evictd.interfaces.cli.config import format_host_report
from evictd.interfaces.views.configuration.effective import host_warnings
from evictd_schemas import Observation

ON, ENTRY = "evictProcesses: true\n", "workloads: {shop/db: {evictProcesses: true}}\n"
KUBELET = "profile: kubelet\n"
KUBERNETES = "sources: {runtimes: {kubernetes: {enabled: true}}}\n"
BUILT_IN = {"protected": True, "protected_reason": "started with --rm"}


def observe(*pods):
    return Observation(node=NODE, time=START, signals={}, pods=pods)


def list_warnings(text, fields):
    loaded = load_text(text, "f")
    pods = () if fields is None else (pod_of("db", evict_processes=True, **fields),)
    warnings = map(str, (*loaded.warnings, *host_warnings(loaded, observe(*pods))))
    return [warning for warning in warnings if "no effect" in warning]


@pytest.mark.parametrize(
    ("text", "fields", "expected"),
    [
        (ON + KUBELET, None, "evictProcesses: has no effect in profile kubelet"),
        (ON + KUBERNETES, None, "or on Kubernetes"),
        (ENTRY + KUBELET, {}, "evictProcesses: has no effect in profile kubelet"),
        (ENTRY.replace("shop/db", "build/*"), None, "has no effect on builds"),
        (ENTRY, BUILT_IN, "shop/db, which has built-in protection: started with --rm"),
        (ENTRY, {"priority": 2_000_000_000}, "shop/db, which is critical"),
        (ON, BUILT_IN, "the label evictd.evict-processes has no effect on shop/db"),
        (KUBELET, {}, "the label evictd.evict-processes has no effect on shop/db"),
    ],
)
def test_setting_without_effect_gets_one_warning(text, fields, expected):
    (warning,) = list_warnings(text, fields)
    assert expected in warning


@pytest.mark.parametrize(
    ("text", "fields"),
    [
        (ON + ENTRY, {"protected": True}),
        (ENTRY.replace("shop/db", "shop/*"), BUILT_IN),
        ((ON + ENTRY).replace("true", "false") + KUBELET, None),
        (ON + KUBELET + "nodes: [{match: edge, profile: host}]", None),
    ],
)
def test_other_settings_get_none(text, fields):
    assert not list_warnings(text, fields)


@pytest.mark.parametrize(("text", "names"), [(ON, "shop/db, shop/web"), ("", "shop/db")])
def test_report_names_the_covered_workloads(text, names):
    observation = observe(
        pod_of("web"), pod_of("db", evict_processes=True), pod_of("cache", protected=True)
    )
    sample = HostSample(observation=observation, failures={})
    report = format_host_report(load_text(f"{text}candidates: all", "f"), sample)
    assert f"  May lose one process:   {names}" in report
