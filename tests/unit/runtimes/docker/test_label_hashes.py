"""Other tools' label values are published only as hashes, which every selector still matches."""

import msgspec
import pytest
from tests.unit.runtimes.docker.listings import list_pods

from evictd.core.compiled_config import Budget
from evictd.core.workloads.label_hashes import hash_labels
from evictd.interfaces.cli.resource_selection import parse_selections
from evictd.rules.eviction_requests.responders import selects_pod
from evictd_schemas import LabelSelector, Registration

IDENTITY = {
    "com.docker.compose.project": "shop",
    "com.docker.compose.service": "web",
    "evictd.priority": "low",
}


@pytest.fixture
async def pods(double):
    for number in "12":
        double.add(number, f"web-{number}", tier="S3CRET", **IDENTITY)
    return list((await list_pods(double)).values())


async def test_only_foreign_values_are_hashed(pods):
    first, second = pods
    assert b"S3CRET" not in msgspec.json.encode(pods)
    assert first.labels.items() > IDENTITY.items()
    assert first.labels["tier"] != second.labels["tier"]
    assert hash_labels(first.labels, first.runtime_id) == first.labels


@pytest.mark.parametrize(
    ("labels", "is_match"),
    [({"tier": "S3CRET"}, True), ({"tier": "other"}, False), ({"other": "S3CRET"}, False)],
)
async def test_selectors_that_come_later_match_the_hash(pods, labels, is_match):
    registration = Registration(status="ready", selector=LabelSelector(match_labels=labels))
    ((name, value),) = labels.items()
    (selection,) = parse_selections("workloads", (), None, f"{name}={value}")
    (negation,) = parse_selections("workloads", (), None, f"{name}!={value}")

    for pod in pods:
        assert selects_pod(registration, pod) == is_match
        assert Budget(name="web", match_labels=labels).covers(pod) == is_match
        assert [matches(pod.labels) for matches in selection.labels] == [is_match]
        assert [matches(pod.labels) for matches in negation.labels] == [not is_match]
