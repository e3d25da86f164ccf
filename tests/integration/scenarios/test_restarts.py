"""State that must survive a restart of evictd."""

import json
from pathlib import Path
from typing import Any

from tests.integration.deployment import Deployment, until

from lab.mosquitto import Mosquitto

ALWAYS_BREACHED = {"evictionHard": {"memory.available": "100000Gi"}, "profile": "kubelet"}
"""A memory threshold above the capacity of any test host."""
NEVER_BREACHED = {"evictionHard": {"memory.available": "1Mi"}, "profile": "kubelet"}
"""A memory threshold below the available memory of any test host."""


def memory_pressure(deployment: Deployment) -> tuple[Any, Any]:
    """Return the MemoryPressure status and the evaluator's epoch, or two Nones if unpublished."""
    pressure = deployment.subscriber.latest(f"{deployment.root}/pressure")
    if not pressure:
        return None, None
    condition = next(item for item in pressure["conditions"] if item["type"] == "MemoryPressure")
    return condition["status"], pressure["epoch"]


def test_pressure_transition_period_survives_restart(broker: Mosquitto, tmp_path: Path) -> None:
    """The evaluator recovers its retained Pressure before evaluating the first sample."""
    deployment = Deployment(
        directory=tmp_path, settings=ALWAYS_BREACHED, broker=broker.url, node="restart-1"
    )
    with deployment.running("up"):
        until("MemoryPressure is True", lambda: memory_pressure(deployment)[0] == "True")
        _, old_epoch = memory_pressure(deployment)
        deployment.end()
        (tmp_path / "evictd.yaml").write_text(json.dumps(NEVER_BREACHED))
        deployment.start("up")
        deployment.await_ready("up", after_epoch=old_epoch)
        until(
            "the restarted evaluator publishes",
            lambda: (memory_pressure(deployment)[1] or 0) > old_epoch,
        )
        assert memory_pressure(deployment)[0] == "True"
