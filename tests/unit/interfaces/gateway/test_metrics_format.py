"""The text that `/metrics` writes itself, as a Prometheus parser reads it."""

from unittest.mock import Mock

from prometheus_client.parser import text_string_to_metric_families
from tests.unit.interfaces.gateway.conftest import StartGateway
from tests.unit.interfaces.views.bus import NODE

from evictd.interfaces.gateway.metrics.endpoint import Metrics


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


def test_reaction_histogram_is_cumulative():
    metrics = Metrics(Mock(is_ready=False))
    for seconds in (0.05, 0.25, 60):
        metrics._count_reaction(seconds)

    connected, reaction = text_string_to_metric_families(metrics._encode_own().decode())
    values = {sample.labels.get("le", sample.name): sample.value for sample in reaction.samples}
    assert (connected.samples[0].value, reaction.type) == (0, "histogram")
    assert [values[bound] for bound in ("0.025", "0.05", "0.25", "10.0", "+Inf")] == [0, 1, 2, 2, 3]
    assert values["evictd_reaction_seconds_count"] == 3
    assert values["evictd_reaction_seconds_sum"] == 60.3
