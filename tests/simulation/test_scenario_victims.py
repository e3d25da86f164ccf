"""The expected victims of every scenario.

This table is not generated, so `--update-golden` cannot hide a change in eviction decisions.
"""

import re
from pathlib import Path

import pytest

from evictd.evictor.decision import Action
from evictd.simulation.loader import load_scenario
from evictd.simulation.runner import run_scenario

DIRECTORY = Path(__file__).parent / "scenarios"
VICTIMS: dict[str, list[str]] = {
    "admission-under-pressure": [],
    "clock-jump": ["web"],
    "clock-reboot-resets-grace": ["web"],
    "clock-suspend-resets-grace": [],
    "command-hold": ["shop/batch"],
    "command-hold-restore-forget": ["shop/web", "shop/report", "shop/batch"],
    "disk-bind-mount": ["recorder"],
    "disk-condition-clears": [],
    "disk-dedicated-imagefs": ["logger"],
    "disk-inode-exhaustion": ["mailer"],
    "disk-later-writer": ["first", "second"],
    "disk-log-growth": ["chatty"],
    "disk-message-names-imagefs": ["builder"],
    "disk-partial-reclaim": [],
    "disk-reclaim-during-memory-pressure": [],
    "disk-separate-data-root": ["chatty"],
    "disk-stale-readings-after-reclaim": [],
    "disk-three-writers": ["api-1", "api-2"],
    "dry-run": ["web", "web"],
    "grace-cut-when-pressure-worsens": ["web"],
    "grace-maximum-does-not-extend": ["web"],
    "grace-overridden-by-storage-limit": ["scratch"],
    "group-eviction": ["shop/batch", "blog/web"],
    "hard-acts-while-soft-waits": ["shop/batch"],
    "hard-during-soft-eviction": ["db", "bomb"],
    "memory-huge-pages": ["vm"],
    "memory-page-cache-host": [],
    "memory-page-cache-kubelet": ["mesh/ca"],
    "memory-steady-large-host": [],
    "memory-steady-small-host": [],
    "memory-zfs-arc": ["nas"],
    "pid-fork-bomb": ["bomb"],
    "pid-threads-max": ["bomb"],
    "psi-after-suspend": [],
    "psi-average-lags": ["import"],
    "psi-busy-cpus-hide-full-stalls": ["app"],
    "psi-container-at-limit": [],
    "psi-evicts-largest-workload": ["builder"],
    "psi-recorded-near-limit": [],
    "psi-recorded-overload": ["hog"],
    "psi-sustained-thrashing": ["build"],
    "psi-thrashing-with-swap-full": ["browser"],
    "psi-triggers-despite-available-memory": ["compiler"],
    "psi-with-ample-memory": [],
    "ranking-dependencies": ["shop/web", "shop/db"],
    "ranking-high-priority-agent-host": ["jumpbox"],
    "ranking-high-priority-agent-kubelet": ["node-agent"],
    "ranking-includes-swap": ["a"],
    "ranking-priority-before-usage": ["leak"],
    "ranking-skips-critical": ["logging/log-agent"],
    "ranking-skips-protected": ["batch"],
    "ranking-usage-then-age": ["young"],
    "relief-host-process-leak": [],
    "relief-skips-small-workloads": ["search"],
    "relief-unlabelled-leak": [],
    "restart-external": ["shop/web", "shop/report", "shop/web", "shop/web"],
    "restart-loop": ["shop/leak", "shop/leak", "shop/leak"],
    "restore-after-leak": ["app"],
    "restore-backoff": ["shop/web", "shop/web", "shop/web"],
    "restore-dependency-first": ["shop/web", "shop/db"],
    "restore-despite-full-disk": ["web"],
    "restore-group": ["blog/web"],
    "restore-needs-headroom": ["shop/web", "shop/report"],
    "restore-reverse-order": ["a", "b", "c"],
    "sample-missing": ["web"],
    "sample-repeated": ["web", "batch"],
    "sample-required-between-evictions": ["web", "batch"],
    "soft-early-eviction-on-trend": ["batch", "web"],
    "soft-escalates-to-hard": ["db", "db"],
    "soft-keeps-workload-grace": ["db"],
    "soft-withdrawal": ["db"],
    "stop-failure": ["zombie", "batch"],
    "summary-legacy-format": ["shop/web-0"],
    "summary-working-set-only": ["logging/collector-a"],
    "swap-absent-is-not-exhausted": ["batch"],
    "swap-full-zram": ["game"],
    "swap-heavy-without-stalls": [],
    "swap-threshold-without-swap": ["batch"],
    "swap-unused-zram": [],
    "threshold-compound": ["batch"],
    "threshold-met-at-startup": ["batch"],
    "threshold-oscillation": [],
    "threshold-single-spike": ["web"],
    "threshold-without-percent-sign": [],
    "threshold-zero-percent": [],
}
MUST_ACT_BY_SECONDS = {
    "psi-recorded-overload": 20.0,
    "psi-triggers-despite-available-memory": 14.0,
    "swap-full-zram": 30.0,
}
"""Deadlines for the first eviction request, since a thrashing host soon becomes unresponsive."""


@pytest.mark.parametrize("name", VICTIMS)
def test_scenario_evicts_exactly_the_expected_pods(name: str) -> None:
    entries = run_scenario(load_scenario(DIRECTORY / f"{name}.yaml"))
    evicted = [
        item.pod
        for entry in entries
        if entry.decision is not None and entry.decision.action == Action.EVICT
        for item in entry.asked
    ]
    assert evicted == VICTIMS[name]


@pytest.mark.parametrize("name", MUST_ACT_BY_SECONDS)
def test_thrashing_triggers_eviction_in_time(name: str) -> None:
    entries = run_scenario(load_scenario(DIRECTORY / f"{name}.yaml"))
    first = next(entry.seconds for entry in entries if entry.asked)
    assert first <= MUST_ACT_BY_SECONDS[name]


def test_every_scenario_is_in_the_table() -> None:
    assert set(VICTIMS) == {file.stem for file in DIRECTORY.glob("*.yaml")}


def test_messages_show_amounts_instead_of_expressions() -> None:
    transcripts = {file.name: file.read_text() for file in DIRECTORY.glob("*.txt")}
    assert [name for name, text in transcripts.items() if re.search(r"m(in|ax)\(", text)] == []
