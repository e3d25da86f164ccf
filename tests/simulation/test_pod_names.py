"""Names in a scenario's pods resolve as they do on a real host."""

from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.runner import run_scenario

SCENARIO = """
configuration: {mode: act, workloads: {web: {protect: true, dependsOn: [api]}, api: {}}}
capacities: {memory.available: 8Gi}
pods:
  - {name: web, uses: 600Mi, aliases: [site]}
  - {name: api-1, service: api, uses: 700Mi}
  - {name: api-2, service: api, uses: 600Mi}
steps:
  - {after: 600, times: 3, signals: {memory.available: 420Mi}}
  - {after: 10, times: 5, signals: {memory.available: 400Mi}}
"""


def test_protected_dependent_of_a_service_exempts_its_last_replica(tmp_path):
    (file := tmp_path / "replicas.yaml").write_text(SCENARIO)
    entries = run_scenario(load_scenario(file))
    assert [item.pod for entry in entries for item in entry.asked] == ["api-1"]
