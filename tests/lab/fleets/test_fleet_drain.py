"""`evictd drain` and `evictd restore --all` through a fleet's central broker."""

import json
import signal
import subprocess
from pathlib import Path

import pytest
from tests.lab.fleet import EVICTD, run_fleet, wait

SETTINGS = {
    "workloads": {"vpn": {"protect": True}},
    "budgets": [{"name": "pair", "minAvailable": 2}],
}
DRAIN = ("drain", "--node", "a", "-o", "json")


def list_states(output: str) -> list[str]:
    return sorted(item["state"] for item in json.loads(output)["workloads"])


@pytest.mark.timeout(240)
def test_central_drain_respects_the_settings_of_the_node(tmp_path: Path) -> None:
    with run_fleet(tmp_path, ["a"], ["one", "two", "three", "vpn"], SETTINGS) as fleet:
        node = fleet.nodes["a"]
        workloads = node.cgroups.workloads.values()
        preview = node.call(*DRAIN, "--dry-run")
        assert list_states(preview.stdout) == ["Blocked", "Planned", "Planned", "Skipped"]
        assert all(workload.is_running for workload in workloads)

        result = fleet.evictd(*DRAIN)
        assert list_states(result.stdout) == ["Blocked", "Evicted", "Evicted", "Skipped"]
        assert result.returncode == 1

        wait(
            "the center no longer lists the evicted workloads",
            lambda: len(list_states(fleet.evictd(*DRAIN, "--dry-run").stdout)) == 2,
        )
        result = fleet.evictd(*DRAIN, "--timeout", "1s")
        assert (result.returncode, list_states(result.stdout)) == (6, ["Canceled", "Skipped"])

        command = (*fleet.network.prefix, *EVICTD, *DRAIN, "--timeout", "60s")
        with subprocess.Popen(command, env=fleet.environment(), stderr=subprocess.PIPE) as waiting:
            assert any(b"budget pair" in line for line in waiting.stderr)
            waiting.send_signal(signal.SIGTERM)
            assert b"Traceback" not in waiting.stderr.read()
        assert waiting.returncode == 130
        requests = f"{node.root}/evictionrequests/#"
        wait("the requests are withdrawn", lambda: not node.client.retained(requests))
        assert sum(workload.sigterm_count for workload in workloads) == 2

        result = fleet.evictd("restore", "--all")
        assert result.returncode == 1
        assert "and 1 more: evictd cannot start a plain cgroup" in result.stdout

        node.end()
        fleet.await_bridge("a", connected=False)
        assert "cannot drain a: its status is Unknown" in fleet.evictd(*DRAIN).stderr
