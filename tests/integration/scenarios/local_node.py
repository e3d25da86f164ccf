"""Read the local node's samples and Evictions from a deployment's subscriber."""

from tests.integration.deployment import LOCAL_NODE, Deployment, until
from tests.integration.fake_cgroups import Workload

ROOT = f"evictd/v1/{LOCAL_NODE}"
DRAIN = "acme.io/drain"
EXTRA_SAMPLES = 3


def await_samples(deployment: Deployment) -> None:
    """Wait for a few more samples, so that an unwanted eviction would have time to occur."""

    def count_samples() -> int:
        return sum(m.topic == f"{ROOT}/observation" for m in tuple(deployment.subscriber.messages))

    before = count_samples()
    until("further samples are published", lambda: count_samples() >= before + EXTRA_SAMPLES)


def active_responders(deployment: Deployment) -> list[str]:
    """Return the names of the Active responders of all Evictions."""
    evictions = deployment.subscriber.below(f"{ROOT}/evictions/")
    return [
        entry["name"]
        for topic, eviction in evictions.items()
        if "/responders/" not in topic
        for entry in eviction["status"]["targetResponders"]
        if entry["state"] == "Active"
    ]


def observed_uid(deployment: Deployment, workload: Workload) -> str | None:
    """Return the workload's UID in the latest observation, or None if it is not listed."""
    observation = deployment.subscriber.latest(f"{ROOT}/observation") or {}
    uids = {pod["name"]: pod["uid"] for pod in observation.get("pods", ())}
    return uids.get(workload.name)
