"""Descriptions of workloads, pending restores and the holds in the hold file."""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from evictd.app import hold_file
from evictd.core.errors import HostError
from evictd.interfaces.views.resources import workloads
from evictd_schemas import OperatorCommand, PendingRestore, Pod, PodReference, Stopped

NOW = datetime(2026, 1, 1, 12, tzinfo=UTC)
UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
SOON, LATER = NOW + timedelta(seconds=60), NOW + timedelta(seconds=90)


def stopped(**fields: Any) -> Stopped:
    return Stopped(**{"uid": UID, "time": NOW, "signal": "memory.available", **fields})


def restore_state(why: str = "", *, uid: str = UID, **fields: Any) -> PendingRestore:
    return PendingRestore(
        pod=PodReference(namespace="shop", name="web", uid=uid), why=why, **fields
    )


@pytest.mark.parametrize(
    ("record", "expected", "text"),
    [
        (stopped(), None, "when there is enough headroom"),
        (stopped(), restore_state(), "immediately"),
        (stopped(), restore_state("shop/db is not ready"), "later (shop/db is not ready)"),
        (
            stopped(),
            restore_state("shop/db is not ready", uid="earlier"),
            "when there is enough headroom",
        ),
        (stopped(restore="never"), restore_state("whatever"), "only manually"),
        (stopped(signal="nodefs.available", restore="manual"), None, "only manually"),
        (stopped(signal="nodefs.available"), restore_state("no room"), "later (no room)"),
        (stopped(next_try_time=SOON), restore_state(next_try_time=LATER), "in 90s at the earliest"),
        (stopped(next_try_time=SOON), None, "in 60s at the earliest"),
        (
            stopped(),
            restore_state(next_try_time=SOON, stop_count=3),
            "in 60s at the earliest, after 3 evictions",
        ),
        (stopped(next_try_time=NOW), restore_state(stop_count=2), "immediately, after 2 evictions"),
    ],
)
def test_restore_description_uses_evictor_state_for_the_same_uid(
    record: Stopped, expected: PendingRestore | None, text: str
) -> None:
    assert workloads.describe_restore(record, expected, NOW) == text


def hold(target: str | None, until: datetime = LATER) -> OperatorCommand:
    return OperatorCommand(verb="Hold", target=target, until=until)


def test_file_holds_are_added_replaced_and_removed(tmp_path: Path) -> None:
    """Each write drops expired holds, and removing the last hold deletes the file."""
    path = tmp_path / "hold"
    hold_file.add_hold(path, hold("shop/web"), NOW)
    hold_file.add_hold(path, hold(None, SOON), NOW)
    hold_file.add_hold(path, hold("shop/web", SOON), NOW)
    assert hold_file.read_holds(path, NOW) == (hold(None, SOON), hold("shop/web", SOON))
    assert hold_file.remove_holds(path, "shop/web", NOW) == (hold("shop/web", SOON),)
    assert hold_file.read_holds(path, NOW) == (hold(None, SOON),)
    assert hold_file.read_holds(path, SOON) == ()
    assert hold_file.remove_holds(path, None, SOON) == ()
    assert not path.exists()


def test_hold_file_requires_a_responder_journal(tmp_path: Path) -> None:
    assert hold_file.locate(tmp_path) is None
    assert workloads.read_file_holds(tmp_path, NOW) == ()
    (tmp_path / "responder.journal").touch()
    assert hold_file.locate(tmp_path) == tmp_path / "hold"
    hold_file.add_hold(tmp_path / "hold", hold("shop/web"), NOW)
    assert workloads.read_file_holds(tmp_path, NOW) == (hold("shop/web"),)


def test_unreadable_hold_file_fails_writes_and_lists_nothing(tmp_path: Path) -> None:
    (tmp_path / "responder.journal").touch()
    (tmp_path / "hold").mkdir()
    with pytest.raises(HostError, match="cannot read"):
        hold_file.add_hold(tmp_path / "hold", hold(None), NOW)
    assert workloads.read_file_holds(tmp_path, NOW) == ()


@pytest.mark.parametrize(("restarts", "verdict"), [(False, "Protected"), (True, "Only as cause")])
def test_workload_that_was_not_ranked_shows_its_kind_of_protection(restarts, verdict):
    proxy = Pod(namespace="shop", name="proxy", uid=UID, protected=True, restarts_as_cause=restarts)
    assert workloads.format_verdict(proxy, None) == verdict
