"""The collector of a Kubernetes node is ready only while both of its sources supply data."""

from unittest.mock import Mock

from evictd.runtimes.interface import Change, ChangeKind
from evictd.workers.collector.kubelet_collector import KubeletCollector
from evictd_schemas.sources import Sources


def test_readiness_needs_recent_statistics_and_pods() -> None:
    context = Mock()
    now = context.clock.now.return_value
    collector = KubeletCollector(context, Sources(), Mock())

    def sample(seconds: float, *, statistics: bool = True, pods: bool = True) -> str:
        now.boot_seconds = seconds
        signals = {"memory.available": Mock()} if statistics else {}
        collector._record_reads(Mock(readings=Mock(now=now, signals=signals, pods_complete=pods)))
        return collector.explain_unready()

    assert sample(0, statistics=False, pods=False) == "no statistics from the kubelet yet"
    assert sample(10, pods=False) == "no pod list yet"
    assert sample(20) == ""
    assert sample(80, statistics=False) == ""
    assert sample(81, statistics=False) == "no statistics from the kubelet for over 60 s"
    assert sample(150, pods=False) == "no pod list for over 60 s"
    assert sample(160) == ""


def test_only_the_end_of_a_pod_is_sampled_at_once():
    context = Mock()
    context.clock.now.return_value.boot_seconds = 0.0
    runtime = Mock()
    collector = KubeletCollector(context, Sources(), runtime)
    collector._sampled_uids = {"web"}

    def change(**phases):
        runtime.pods.objects = {
            uid: Mock(pod=Mock(uid=uid, phase=phase)) for uid, phase in phases.items()
        }
        context.inbox.feed.reset_mock()
        collector._on_runtime_change(Change(kind=ChangeKind.LOST))
        return context.inbox.feed.called

    assert not change(web="Running", new="Pending")
    assert change(web="Failed")
    assert change()
