"""The metrics, alerting rules and Grafana queries against real Prometheus and promtool."""

import json
import re
import subprocess
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

import pytest
from tests.integration.gateway_api import TOKEN, fetch
from tests.integration.monitored_node import run_monitored_node

from evictd.interfaces.gateway.metrics.counters import COUNTERS
from evictd.interfaces.gateway.metrics.gauges import GAUGES
from lab.ports import free_port
from lab.worker_processes import until

ROOT = Path(__file__).parents[3]
RULES = ROOT / "deploy/prometheus/alerts.yml"
DASHBOARD = ROOT / "deploy/grafana/evictd.json"


def promtool(*arguments, text=None):
    result = subprocess.run(
        ["promtool", *arguments], input=text, capture_output=True, text=True, check=False
    )
    return result.returncode and result.stdout + result.stderr


@contextmanager
def run_prometheus(directory, target_port):
    """Yield a function that returns the values of a PromQL query."""
    port, log = free_port(), directory / "prometheus.log"
    job = {"job_name": "evictd", "static_configs": [{"targets": [f"127.0.0.1:{target_port}"]}]}
    job["authorization"] = {"credentials": TOKEN}
    intervals = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    (directory / "prometheus.yml").write_text(
        json.dumps({"global": intervals, "rule_files": [str(RULES)], "scrape_configs": [job]})
    )

    def query(expression):
        reply = json.loads(fetch(port, "/api/v1/query?" + urlencode({"query": expression})))
        return [float(item["value"][1]) for item in reply["data"]["result"]]

    command = [
        "prometheus",
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=tsdb",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    with (
        log.open("wb") as output,
        subprocess.Popen(command, cwd=directory, stderr=output) as process,
    ):
        try:
            until("Prometheus is ready", lambda: "ready to receive" in log.read_text())
            yield query
        finally:
            process.kill()


def test_alerting_rules_pass_their_unit_tests():
    assert promtool("test", "rules", RULES.with_name("alerts_test.yml")) == 0


def test_every_metric_is_documented():
    text = (ROOT / "docs/reference/metrics-and-entities.md").read_text()
    assert [name for name in GAUGES | COUNTERS if f"`{name}`" not in text] == []


@pytest.mark.timeout(180)
def test_first_eviction_fires_an_alert(tmp_path):
    thresholds = {"memory.available": "200Mi", "nodefs.available": "1Mi", "pid.available": "10"}
    with (
        run_monitored_node(tmp_path, evictionHard=thresholds) as node,
        run_prometheus(tmp_path, node.port) as query,
    ):

        def expect(expression, values):
            until(f"{expression} is {values}", lambda: query(expression) == values, 60, 0.2)

        expect('evictd_signal_available_bytes{signal="memory.available"}', [1 << 30])
        expect('evictd_threshold_bytes{signal="memory.available", kind="hard"}', [200 << 20])
        expect("evictd_worker_up", [1] * 5)
        node.cause_eviction()
        expect('ALERTS{alertname="EvictdWorkloadEvicted", alertstate="firing"}', [1])
        expect("sum(evictd_evictions_total)", [1])
        expect("evictd_reaction_seconds_count", [1])
        expect("evictd_reaction_seconds_sum > bool 0", [1])
        expect('evictd_condition_active{condition="MemoryPressure"}', [1])

        assert promtool("check", "metrics", text=fetch(node.port, "/metrics")) == 0
        names = set(re.findall(r"evictd_\w+", RULES.read_text() + DASHBOARD.read_text()))
        # These exist only with a leak or a bridge, and are checked by the tests of those.
        names -= {"evictd_leak_exhaustion_timestamp_seconds", "evictd_bridge_connected"}
        panels = json.loads(DASHBOARD.read_text())["panels"]
        targets = [target["expr"] for panel in panels for target in panel["targets"]]
        for expression in (*names, *(target.replace("$node", ".+") for target in targets)):
            if "psi" in expression and expression not in names:
                query(expression)  # The host may lack PSI, but the query must be valid.
            else:
                # A scrape that takes over a second hides every series until the next one.
                until(f"{expression} has a value", partial(query, expression), 60, 0.2)
