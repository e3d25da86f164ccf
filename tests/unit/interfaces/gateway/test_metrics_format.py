"""The text that `/metrics` writes itself, as a Prometheus parser reads it."""

from prometheus_client.parser import text_string_to_metric_families
from tests.unit.interfaces.gateway.conftest import StartGateway
from tests.unit.interfaces.views.bus import NODE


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
