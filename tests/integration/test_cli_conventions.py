"""Container names, structured output and stored events with a running evictd."""

import json
from pathlib import Path
from typing import Any

import yaml
from tests.integration.deployment import LOCAL_NODE, Deployment, until
from tests.integration.scenarios.conftest import DEMO, ObservationFactory, pod, settings


def test_request_hold_and_events_by_container_name(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings=settings())

    def output(line: str) -> str:
        result = deployment.ends(*line.split())
        assert result.returncode == 0, result.stderr
        return result.stdout

    def read(line: str) -> Any:
        return yaml.safe_load(output(f"{line} -o yaml"))

    with deployment.running("up"):
        factory = ObservationFactory()
        web = pod("web", usage_mib=512, request_mib=256)
        deployment.publish(factory.topic, factory.observation(0, 3000, web), retain=True)
        until(
            "the node is evaluated",
            lambda: deployment.subscriber.latest(f"evictd/v1/{DEMO}/pressure"),
        )
        lines = output("request shop-web-1 --dry-run --wait --timeout 30s -o json").splitlines()
        assert {tuple(json.loads(line)) for line in lines} == {("status", "eviction", "topic")}
        assert read("hold 1d shop-web-1")["target"] == "shop/web"
        assert read("hold --end shop-web-1") == {"removed": ["shop/web"]}
        assert read("status")["node"] == LOCAL_NODE
        description = output(f"describe node {DEMO}").splitlines()
        assert {"Conditions:", "Signals:", "Workloads:", "Events:"} <= set(description)
    events = read("get events shop-web-1 -n shop --timeout 1s")
    assert "EvictionRequested" in {event["data"]["reason"] for event in events}
