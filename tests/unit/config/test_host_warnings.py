"""Check configurations against a host with 16 GiB RAM, no swap, 100 GiB disk and 6.5M inodes."""

import pytest
from msgspec import structs
from tests.unit.config.observed_host import observe_host, pod, warnings

from evictd.config import load_text, rules_of
from evictd.interfaces.views.configuration.effective import host_warnings, threshold_rows
from evictd_schemas import Observation

MERGE_DEFAULTS = "mergeDefaultEvictionSettings: true\n"
"""Suppresses the unrelated warning about disabled default thresholds."""


HOST_WARNINGS = {
    # At or above capacity.
    "evictionHard: {memory.available: 64Gi}": [
        (
            "2:34: evictionHard.memory.available: 64Gi is at least the capacity of 16Gi, "
            "so the threshold is always met"
        )
    ],
    "evictionHard: {memory.available: 16Gi}": [
        (
            "2:34: evictionHard.memory.available: 16Gi is at least the capacity of 16Gi, "
            "so the threshold is always met"
        )
    ],
    "evictionHard: {nodefs.available: 'max(5%,200Gi)'}": [
        (
            "2:34: evictionHard.nodefs.available: 200Gi is at least the "
            "capacity of 100Gi, so the threshold is always met"
        )
    ],
    "evictionHard: {nodefs.inodesFree: 7M}": [
        (
            "2:35: evictionHard.nodefs.inodesFree: 7M (7,000,000) is at least the "
            "capacity of 6,553,600, so the threshold is always met"
        )
    ],
    # Already reported by static validation.
    "evictionHard: {nodefs.inodesFree: 100Mi}": [],
    # A negligible share of capacity.
    "evictionHard: {pid.available: 1500}": [
        (
            "2:31: evictionHard.pid.available: 1500 of 20,000,000 is too low: the host "
            "fails before the threshold is met"
        )
    ],
    "evictionHard: {pid.available: 2000}": [],
    # Already met, according to the profile's memory view.
    "evictionHard: {memory.available: 7Gi}": [
        ("2:34: evictionHard.memory.available: 7Gi is already met: 6Gi of 16Gi available")
    ],
    "evictionHard: {memory.available: 6Gi}": [],
    "profile: kubelet\nevictionHard: {memory.available: 6Gi}": [
        ("3:34: evictionHard.memory.available: 6Gi is already met: 5Gi of 16Gi available")
    ],
    "evictionHard: {nodefs.available: 45%}": [
        ("2:34: evictionHard.nodefs.available: 45% (45Gi) is already met: 40Gi of 100Gi available")
    ],
    # The minimum reclaim is unreachable.
    "evictionHard: {nodefs.available: 10%}\nevictionMinimumReclaim: {nodefs.available: 90Gi}": [
        (
            "2:34: evictionHard.nodefs.available: threshold plus minimum reclaim reaches "
            "the capacity of 100Gi: once met, the threshold would never clear"
        )
    ],
    "evictionHard: {nodefs.available: 10%}\nevictionMinimumReclaim: {nodefs.available: 2Gi}": [],
    # Signals that the host does not have.
    "evictionHard: {swap.available: 10%}": [
        ("2:32: evictionHard.swap.available: this host has no swap, so the threshold is never met")
    ],
    "evictionHard: {allocatableMemory.available: 1Gi}": [
        (
            "2:45: evictionHard.allocatableMemory.available: is not observed on this "
            "host, so the threshold is never met"
        )
    ],
    # Soft and hard thresholds in different units.
    "evictionHard: {memory.available: 1Gi}\nevictionSoft: {memory.available: 5%}\n"
    "evictionSoftGracePeriod: {memory.available: 30s}": [
        (
            "3:34: evictionSoft.memory.available: 5% is not above the hard threshold 1Gi,"
            " which triggers first"
        )
    ],
    "evictionSoft: {nodefs.available: 5Gi}\nevictionSoftGracePeriod: {nodefs.available: 30s}": [
        (
            "2:34: evictionSoft.nodefs.available: 5Gi is not above the hard threshold "
            "10Gi, which triggers first"
        )
    ],
    "evictionSoft: {nodefs.available: 11Gi}\nevictionSoftGracePeriod: {nodefs.available: 30s}": [],
    # Already reported by static validation.
    "evictionHard: {nodefs.available: 5%}\nevictionSoft: {nodefs.available: 5%}\n"
    "evictionSoftGracePeriod: {nodefs.available: 30s}": [],
    # A node override is reported at its own location.
    "nodes: [{match: here, evictionHard: {memory.available: 64Gi}}]": [
        (
            "2:56: nodes[0].evictionHard.memory.available: 64Gi is at least the capacity "
            "of 16Gi, so the threshold is always met"
        )
    ],
    "nodes: [{match: there, evictionHard: {memory.available: 64Gi}}]": [],
    "workloads: {db: {request: {memory: 32Gi}}}": [
        (
            "2:36: workloads.db.request.memory: 32Gi is more than this host's 16Gi, so "
            "usage can never exceed the request"
        )
    ],
    "workloads: {db: {request: {memory: 16Gi}}}": [],
}


@pytest.mark.parametrize(("text", "expected"), HOST_WARNINGS.items(), ids=list(HOST_WARNINGS))
def test_settings_unsuitable_for_the_host_cause_warnings(text: str, expected: list[str]) -> None:
    assert warnings(MERGE_DEFAULTS + text) == expected


def test_act_mode_without_candidates_suggests_a_fix() -> None:
    observation = observe_host(
        pod("web"), pod("worker"), pod("database", labelled=True, protected=True)
    )
    (warning,) = warnings("mode: act", observation)
    assert warning == (
        "1:7: mode: is act, but no workload can be evicted:"
        " evictd init --update lists them under workloads:"
    )


def test_act_mode_warns_about_empty_but_not_missing_workload_list() -> None:
    (warning,) = warnings("mode: act", observe_host())
    assert warning == ("1:7: mode: is act, but no workloads were found; check sources.runtimes")
    assert warnings("mode: act", structs.replace(observe_host(), pods=None)) == []


def test_act_mode_with_only_protected_workloads_causes_warning() -> None:
    (warning,) = warnings("mode: act\ncandidates: all", observe_host(pod("db", protected=True)))
    assert warning.endswith("each is protected, critical or part of evictd")


@pytest.mark.parametrize(
    ("text", "observation"),
    [
        ("mode: act", observe_host(pod("web", labelled=True))),
        ("mode: act\ncandidates: all", observe_host(pod("web"))),
        ("mode: observe", observe_host(pod("web"))),
        ("mode: act", observe_host(pod("web"), complete=False)),
    ],
    ids=["one labelled", "all", "observe", "not all are known"],
)
def test_no_warning_if_candidates_exist_or_are_unknown(text: str, observation: Observation) -> None:
    assert warnings(text, observation) == []


def test_threshold_rows_use_each_signals_unit() -> None:
    soft = "memory.available<min(max(10%,200Mi),20%,16Gi)"
    rules = rules_of(load_text("", "f").configuration, "here")
    actual = [
        (row.text, row.kind, row.amount, row.capacity, row.left, row.state)
        for row in threshold_rows(rules, observe_host())
    ]
    assert actual == [
        (
            ("memory.available<min(max(5%,100Mi),10%,4Gi) and one of "
            "swap.available<10% or no swap, psi.memory.full.avg10<80% (stalls above 20%)"),
            "hard", "819.2Mi", "16Gi", "6Gi", "clear",
        ),
        (
            ("psi.memory.full.avg10<60% (stalls above 40%) "
            "and memory.available<20% for 10 s"),
            "hard", "60", "100", "99.5", "clear",
        ),
        ("psi.workload.starved<75% (stalls above 25%) for 5 s", "hard", "", "", "", "not observed"),
        (
            ("memory.available<min(max(2%,20Mi),4%,1Gi) "
            "and one of psi.memory.full.avg10<80% (stalls above 20%) or not observed, "
            "psi.memory.some.avg10<60% (stalls above 40%)"),
            "hard", "327.7Mi", "16Gi", "6Gi", "clear",
        ),
        ("nodefs.available<min(10%,20Gi)", "hard", "10Gi", "100Gi", "40Gi", "clear"),
        ("nodefs.inodesFree<5%", "hard", "327,680", "6,553,600", "2,600,000", "clear"),
        ("pid.available<5%", "hard", "1,000,000", "20,000,000", "30,000", "met"),
        (
            f"{soft} and psi.memory.full.avg10<90% (stalls above 10%)",
            "soft, 30 s", "1.6Gi", "16Gi", "6Gi", "clear",
        ),
        (
            (f"{soft} and memory.available<min(max(5%,100Mi),10%,4Gi) within 90 s "
            "and one of swap.available<10% or no swap, "
            "psi.memory.full.avg10<90% (stalls above 10%)"),
            "soft, 10 s", "1.6Gi", "16Gi", "6Gi", "clear",
        ),
        (
            (f"{soft} and swap.available<10% within 90 s "
            "and one of swap.available<50%, psi.memory.full.avg10<90% (stalls above 10%)"),
            "soft, 10 s", "1.6Gi", "16Gi", "6Gi", "clear",
        ),
        (
            ("memory.available<min(max(3%,30Mi),6%,2Gi) "
            "and memory.available<min(max(2%,20Mi),4%,1Gi) within 90 s "
            "and psi.memory.full.avg10<90% (stalls above 10%) or not observed"),
            "soft, 10 s", "491.5Mi", "16Gi", "6Gi", "clear",
        ),
        ("containerfs.available<min(10%,20Gi)", "hard", "", "", "", "not observed"),
        ("containerfs.inodesFree<5%", "hard", "", "", "", "not observed"),
    ]  # fmt: skip


def test_misspelt_workload_name_causes_warning() -> None:
    """A name unlike any other may belong to a workload that is not running now."""
    observation = observe_host(pod("db"), pod("web"), pod("web1"))
    entries = "shop/dbb: {protect: true}, shop/web: {}, nightly: {}, web2: {}, wbe: {}"
    assert warnings(f"workloads: {{{entries}}}", observation) == [
        (
            '1:13: workloads["shop/dbb"]: matches no running workload, so it protects nothing; '
            "did you mean shop/db?"
        ),
        "1:77: workloads.wbe: matches no running workload; did you mean web?",
    ]


@pytest.mark.parametrize(
    ("pattern", "remedy"),
    [
        ("shop/bd", "did you mean shop/db?"),
        ("shop-db-*", "did you mean shop/db?"),
        ("nightly", "`evictd get workloads` lists the names"),
    ],
)
def test_unmatched_kept_log_causes_warning(pattern: str, remedy: str) -> None:
    observation = observe_host(
        structs.replace(pod("db"), runtime_name="shop-db-1"),
        *(structs.replace(pod(name), service="web") for name in ("web-1", "web-2")),
    )
    text = (
        f"reclaim: {{truncateLogs: {{enabled: true, keep: [db, shop-db-1, shop/web, {pattern}]}}}}"
    )
    (warning,) = warnings(text, observation)
    assert warning.endswith(
        f"keep[3]: {pattern!r} matches no running workload, so it keeps no log; {remedy}"
    )


def test_stopped_workload_counts_as_matched_and_evictable() -> None:
    loaded = load_text("mode: act\nworkloads: {shop/web: {}}", "f")
    assert len(host_warnings(loaded, observe_host(pod("db")))) == 2
    assert host_warnings(loaded, observe_host(pod("db")), [pod("web")]) == ()


@pytest.mark.parametrize(("entry", "is_suggested"), [("shop/db", False), ("shop/appp", True)])
def test_listed_workload_is_suggested_only_for_a_similar_name(entry, is_suggested) -> None:
    text = f"workloads: {{{entry}: {{protect: true}}, shop/app: {{priority: low}}}}"
    warnings = host_warnings(load_text(text, "f"), observe_host(pod("app", labelled=True)))
    [warning] = (str(item) for item in warnings if "protects nothing" in str(item))
    assert ("did you mean shop/app?" in warning) == is_suggested
