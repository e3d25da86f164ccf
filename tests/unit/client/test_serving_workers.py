"""The index of the workers that serve each node."""

from fnmatch import fnmatchcase
from unittest.mock import Mock

from hypothesis import given
from hypothesis import strategies as st

from evictd.client import serving_workers
from evictd.client.serving_workers import ServingWorkers
from evictd_schemas import WorkerStatus

NODES = ("edge-1", "edge-2", "demo-1")
ENTRIES = st.sampled_from((*NODES, "*", "edge-*", "edge-?", "edge-[2]", "demo-*"))
CHANGES = st.lists(st.tuples(st.sampled_from(NODES), st.none() | st.lists(ENTRIES, max_size=3)))


def build_status(*serves):
    return WorkerStatus(worker="all", status="ready", serves=serves)


@given(CHANGES)
def test_finds_each_worker_whose_latest_status_matches_once(changes):
    workers = ServingWorkers()
    for host, serves in changes:
        if serves is None:
            workers.discard(host)
        else:
            workers.put(host, host, build_status(*serves))

    for node in NODES:
        expected = [
            host
            for host, serves in dict(changes).items()
            if any(fnmatchcase(node, entry) for entry in serves or ())
        ]
        assert sorted(host for host, _ in workers.find(node)) == sorted(expected)


def test_a_search_in_a_large_fleet_matches_only_the_patterns_in_use(monkeypatch):
    match = Mock(wraps=fnmatchcase)
    monkeypatch.setattr(serving_workers, "fnmatchcase", match)
    workers = ServingWorkers()
    workers.put("node-0", "node-0", build_status("former-*"))
    for number in range(3000):
        node = f"node-{number}"
        workers.put(node, node, build_status(node, "demo-*"))

    assert [host for host, _ in workers.find("node-7")] == ["node-7"]
    match.assert_called_once_with("node-7", "demo-*")
