"""The exact warnings for valid settings that are probably mistakes."""

import pytest

from evictd.config import load_text

MERGE_DEFAULTS = "mergeDefaultEvictionSettings: true\n"
"""Suppresses the unrelated warning about disabled default thresholds."""
WARNINGS = {
    # Only the exact strings 0% and 100% disable a threshold.
    "evictionHard: {imagefs.available: 0%}": [],
    "evictionHard: {imagefs.available: 100%}": [
        (
            "2:35: evictionHard.imagefs.available: 100% disables the threshold; it does "
            "not mean always met"
        )
    ],
    "evictionHard: {imagefs.available: 0.0%}": [
        (
            "2:35: evictionHard.imagefs.available: 0.0% is never met; write exactly 0% to"
            " disable the threshold"
        )
    ],
    "evictionHard: {imagefs.available: 100.0%}": [
        (
            "2:35: evictionHard.imagefs.available: 100.0% is met as soon as anything is "
            "in use; write exactly 100% to disable the threshold"
        )
    ],
    # Missing percent sign.
    "evictionHard: {imagefs.inodesFree: 10}": [
        "2:36: evictionHard.imagefs.inodesFree: is 10 inodes; did you mean 10%?"
    ],
    "evictionHard: {pid.available: 200}": ["2:31: evictionHard.pid.available: is 200 PIDs"],
    "evictionHard: {pid.available: 1000}": [],
    "evictionHard: {pid.available: 0.05}": [
        "2:31: evictionHard.pid.available: is 0.05 PIDs; did you mean 5%?"
    ],
    "evictionHard: {nodefs.available: 10}": [
        "2:34: evictionHard.nodefs.available: is 10 bytes; did you mean 10%?"
    ],
    "evictionHard: {nodefs.available: 2.5}": [
        "2:34: evictionHard.nodefs.available: is 2.5 bytes; did you mean 2.5%?"
    ],
    "evictionHard: {memory.available: 500}": [
        "2:34: evictionHard.memory.available: is 500 bytes; did you mean 500Mi?"
    ],
    "evictionHard: {memory.available: 1Mi}": [],
    # Inode count with a byte suffix.
    "evictionHard: {nodefs.inodesFree: 5Mi}": [
        (
            "2:35: evictionHard.nodefs.inodesFree: 5Mi is 5242880 inodes; this signal is "
            "a count, not a size"
        )
    ],
    "evictionHard: {nodefs.inodesFree: 10M}": [],
    "evictionHard: {nodefs.inodesFree: 11M}": [
        (
            "2:35: evictionHard.nodefs.inodesFree: 11M is 11000000 inodes, more than most"
            " hosts have, so the threshold would always be met; did you mean 5%?"
        )
    ],
    "evictionMinimumReclaim: {nodefs.inodesFree: 5Mi}": [
        (
            "2:45: evictionMinimumReclaim.nodefs.inodesFree: 5Mi is 5242880 inodes; this "
            "signal is a count, not a size"
        )
    ],
    "evictionMinimumReclaim: {nodefs.available: 2}": [
        "2:44: evictionMinimumReclaim.nodefs.available: is 2 bytes; did you mean 2%?"
    ],
    "evictionMinimumReclaim: {nodefs.available: 0}": [],
    # Percentage used instead of percentage free.
    "evictionHard: {memory.available: 50%}": [
        (
            "2:34: evictionHard.memory.available: 50% is the amount that must stay free, "
            "so the threshold is met at only 50% usage"
        )
    ],
    "evictionHard: {memory.available: 49%}": [],
    "evictionHard: {memory.available: 'max(80%,1Gi)'}": [
        (
            "2:34: evictionHard.memory.available: 80% is the amount that must stay free, "
            "so the threshold is met at only 20% usage"
        )
    ],
    "evictionHard: {nodefs.available: 99%}": [
        (
            "2:34: evictionHard.nodefs.available: 99% is the amount that must stay free, "
            "so the threshold is met at only 1% usage"
        )
    ],
    "evictionHard: {memory.available: 'max(80%)'}": [
        ("2:34: evictionHard.memory.available: max(80%) has only one argument; did you mean 80%?")
    ],
    "evictionHard: {memory.available: 'min(5%,1Gi)'}": [],
    # PSI signals are 100 minus the stall percentage, and some stalling is normal.
    "evictionHard: {psi.memory.full.avg10: 40%}": [
        (
            "2:39: evictionHard.psi.memory.full.avg10: is met only when tasks stall more "
            "than 60% of the time, because the signal is 100 minus the stall percentage; "
            "did you mean 60%?"
        )
    ],
    "evictionHard: {psi.memory.full.avg10: 40}": [
        (
            "2:39: evictionHard.psi.memory.full.avg10: is met only when tasks stall more "
            "than 60% of the time, because the signal is 100 minus the stall percentage; "
            "did you mean 60%?"
        )
    ],
    "evictionHard: {psi.memory.full.avg10: 95%}": [
        (
            "2:39: evictionHard.psi.memory.full.avg10: is met when tasks stall more than "
            "5% of the time, which is common during builds"
        )
    ],
    "evictionHard: {psi.memory.full.avg10: 60%}": [],
    "evictionHard: {psi.io.full.avg10: 60%}": [
        (
            "2:35: evictionHard.psi.io.full.avg10: this signal is informational and never"
            " triggers an eviction"
        )
    ],
    # Soft thresholds that behave like, or come after, hard ones.
    "evictionSoft: {memory.available: 1Gi}\nevictionSoftGracePeriod: {memory.available: 0s}": [
        (
            "3:45: evictionSoftGracePeriod.memory.available: a grace period of 0s turns "
            "the soft threshold into a hard one"
        )
    ],
    "evictionHard: {nodefs.available: 1Gi}\nevictionSoft: {nodefs.available: 1Gi}\n"
    "evictionSoftGracePeriod: {nodefs.available: 30s}": [
        (
            "3:34: evictionSoft.nodefs.available: 1Gi is not above the hard threshold "
            "1Gi, which triggers first"
        )
    ],
    # Soft evictions without termination grace.
    "evictionMaxPodGracePeriod: 0\nevictionSoft: {memory.available: 1Gi}\n"
    "evictionSoftGracePeriod: {memory.available: 30s}": [
        (
            "3:1: evictionSoft: evictionMaxPodGracePeriod is 0, so even a soft eviction "
            "gives a workload only 1 s to stop"
        )
    ],
    # Settings without effect.
    "evictionMinimumReclaim: {imagefs.available: 1Gi}": [
        (
            "2:45: evictionMinimumReclaim.imagefs.available: has no effect unless images "
            "are on a separate file system"
        )
    ],
    "evictionMinimumReclaim: {imagefs.available: 1Gi}\nevictionHard: {imagefs.available: 0%}": [
        (
            "2:45: evictionMinimumReclaim.imagefs.available: has no effect because this "
            "signal has no threshold"
        )
    ],
    "evictionHard: {containerfs.available: 5%}": [
        (
            "2:39: evictionHard.containerfs.available: is replaced by the nodefs or "
            "imagefs threshold on almost every host"
        )
    ],
    "evictionHard: {nodefs.available: 60%}\nevictionMinimumReclaim: {nodefs.available: 40%}": [
        (
            "2:34: evictionHard.nodefs.available: 60% is the amount that must stay free, "
            "so the threshold is met at only 40% usage"
        ),
        (
            "3:44: evictionMinimumReclaim.nodefs.available: 40% plus the threshold 60% is"
            " at least the full capacity: once met, the threshold would never clear"
        ),
    ],
    # Signals that the kubelet does not support.
    "profile: kubelet\nevictionHard: {swap.available: 5%}": [
        (
            "3:32: evictionHard.swap.available: this signal is specific to evictd; a "
            "kubelet would refuse to start"
        )
    ],
    # Flapping conditions.
    "evictionPressureTransitionPeriod: 5s": [
        (
            "2:35: evictionPressureTransitionPeriod: 5s is so short that a node condition"
            " may flap near its threshold"
        )
    ],
    "evictionPressureTransitionPeriod: 10s": [],
    "sources: {intervalSeconds: 300}": [
        (
            "2:28: sources.intervalSeconds: a leak can go unnoticed for 300 s between "
            "samples; the kubelet samples every 10 s"
        )
    ],
    "stateFolder: state": [
        (
            "2:14: stateFolder: state is relative to each command's working directory; "
            "use an absolute path"
        )
    ],
    "stateFolder: ~/state": [],
    # The first matching pattern wins.
    "workloads: {'*': {priority: 1}, shop/db: {protect: true}}": [
        (
            "2:33: workloads[\"shop/db\"]: never applies because the earlier pattern '*' "
            "always matches first"
        )
    ],
    "workloads: {'web*': {priority: 1}, 'shop/web-?': {protect: true}}": [
        (
            '2:36: workloads["shop/web-?"]: never applies because the earlier pattern '
            "'web*' always matches first"
        )
    ],
    "workloads: {'shop/*': {priority: 1}, db: {protect: true}}": [],
    "workloads: {'web?': {priority: 1}, 'web*': {protect: true}}": [],
    "workloads: {'web[12]': {priority: 1}, 'web1': {protect: true}}": [],
    "nodes: [{match: 'demo-*', mode: act}, {match: demo-1, mode: observe}]": [
        (
            "2:47: nodes[1].match: never applies because the earlier pattern 'demo-*' "
            "always matches first"
        )
    ],
}


@pytest.mark.parametrize(("text", "expected"), WARNINGS.items(), ids=list(WARNINGS))
def test_only_suspicious_settings_cause_warnings(text: str, expected: list[str]) -> None:
    warnings = load_text(MERGE_DEFAULTS + text, "f").warnings
    assert [str(warning).removeprefix("f:") for warning in warnings] == expected


def test_inherited_setting_is_reported_once_at_its_origin() -> None:
    text = (
        "evictionPressureTransitionPeriod: 5s\n"
        "nodes: [{match: a, mode: act}, {match: b, evictionPressureTransitionPeriod: 4s}]"
    )
    assert [str(warning).partition(": ")[0] for warning in load_text(text, "f").warnings] == [
        "f:1:35",
        "f:2:77",
    ]
