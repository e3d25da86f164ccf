"""The text that `/metrics` writes itself, as a Prometheus parser reads it."""

import prometheus_client
from prometheus_client.parser import text_string_to_metric_families
from tests.gateway.conftest import StartGateway
from tests.views.bus import NODE

from evictd.gateway.metrics.histogram import Histogram


async def test_label_values_survive_encoding(start_gateway: StartGateway) -> None:
    gateway, name = await start_gateway(), 'a\\n"}\né'
    gateway.bus.publish_pressure("True", name=name, quantity=5)
    await gateway.call("/healthz")
    async with gateway.http.get("/metrics") as response:
        metrics = {one.name: one for one in text_string_to_metric_families(await response.text())}
    (threshold,) = metrics["evictd_threshold_bytes"].samples
    assert (threshold.labels["node"], threshold.labels["name"], threshold.value) == (NODE, name, 5)
    assert [sample.value for sample in metrics["evictd_workloads"].samples] == [1, 0, 0]
    assert metrics["evictd_evictions"].type == "counter"
    assert metrics["evictd_broker_connected"].samples[0].value == 1


def test_histogram_is_encoded_as_by_the_official_client() -> None:
    registry = prometheus_client.CollectorRegistry()
    official = prometheus_client.Histogram("delay_seconds", "Delay.", registry=registry)
    own = Histogram("delay_seconds", "Delay.")
    for seconds in (0.0, 0.025, 0.3, 11.0):
        official.observe(seconds)
        own.observe(seconds)
    texts = (own.encode(), prometheus_client.generate_latest(registry))
    actual, expected = (text.rpartition(b" ")[0] for text in texts)  # without the creation time
    assert actual == expected
