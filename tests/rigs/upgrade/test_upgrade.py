"""Upgrade a Compose installation of the two latest releases, as the changelog describes.

The checkout needs its Git history, and only committed changes are tested.
"""

import json
import subprocess
from dataclasses import replace

import pytest
import yaml
from tests.lab.compose_checkout import (
    host_observation,
    run_cli,
    running_workloads,
    start_workload,
    wait_until_observed,
)
from tests.lab.conftest import recent_engine  # noqa: F401  # for the fixture

from lab.compose_stack import build_stack, load_release
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(1800)

RELEASES = ("758996d6", "8e86fd39")
COMMENT = "# written by the operator"
LEAK = "import time; held = b'x' * (500 << 20); time.sleep(600)"


def install_release(current, checkout, commit):
    """Check out the release, and give the engine its image."""
    subprocess.run(["git", "clone", "-q", ROOT, checkout], check=True)
    subprocess.run(["git", "-C", checkout, "reset", "-q", "--hard", commit], check=True)
    variables = {"EVICTD_IMAGE": load_release(current.engine, commit)}
    return replace(current, checkout=checkout, variables=current.variables | variables)


def enable_evictions(stack):
    run_cli(stack, "init", "deploy/evictd.yaml", "--force")
    file = stack.checkout / "deploy/evictd.yaml"
    document = yaml.safe_load(file.read_text()) | {
        "mode": "act",
        "lastResort": "none",  # keeps evictd away from the test host's own processes
        "evictionHard": {"memory.available": "50Mi"},
        "sources": {"intervalSeconds": 2, "memory": {"cgroup": f"/{stack.engine.cgroup}"}},
        "workloads": {"db": {"protect": True}, "batch": {"priority": -100}},
    }
    file.write_text(f"{COMMENT}\n{yaml.safe_dump(document)}")
    stack.compose("restart")
    stack.wait_until_healthy()


@pytest.fixture(autouse=True)
def remove_workloads(recent_engine):  # noqa: F811
    yield
    if ids := recent_engine.docker("ps", "-aq", "--filter=label=test-workload").split():
        recent_engine.docker("rm", "--force", *ids)


@pytest.mark.parametrize("commit", RELEASES)
def test_upgrade_keeps_settings_and_records_and_survives_a_typo(recent_engine, tmp_path, commit):  # noqa: F811
    built = build_stack(recent_engine)
    released = install_release(built, tmp_path / "checkout", commit)
    current = replace(built, checkout=released.checkout)
    tracked, local = (current.checkout / f"deploy/evictd{part}.yaml" for part in ("", ".local"))
    for name in ("db", "batch"):
        start_workload(released, name)
    with released.up():
        enable_evictions(released)
        wait_until_observed(released, "batch")
        run_cli(released, "request", "batch", "--wait")

        subprocess.run(["git", "-C", current.checkout, "pull", "-q", "--ff-only"], check=True)
        current.compose("up", "-d", "--no-build")
        current.wait_until_healthy()
        assert "batch" in run_cli(current, "history")

        start_workload(current, "leak")
        wait_until_observed(current, "leak")
        run_cli(current, "init", "deploy/evictd.local.yaml", "--update")
        before, after = (yaml.safe_load(file.read_text()) for file in (tracked, local))
        assert before["workloads"].items() < after["workloads"].items()
        # Since 0.7.0, `init` omits it, because the stack's default is the same.
        served = before.pop("serve", ["demo-*"])
        assert after | {"workloads": None} == before | {"workloads": None}
        assert COMMENT in local.read_text()
        available = host_observation(current)["signals"]["memory.available"]["available"]
        # The restore needs a tenth of the threshold, which is up to 100Mi here. On a fast machine,
        # the leak is too young to have a baseline, and also needs half of its 500Mi.
        local.write_text(local.read_text().replace("50Mi", str(available - (420 << 20))))
        assert "leak" in run_cli(current, "reload")
        shown = json.loads(run_cli(current, "config", "show", "--output=json"))
        assert [json.loads(row["value"]) for row in shown if row["path"] == "serve"] == [served]

        local.write_text(local.read_text().replace("priority: -100", "priorty: -100"))
        refused = current.attempt(*current.command, "run", "--rm", "-T", "cli", "reload")
        assert (refused.returncode, "priorty" in refused.stderr) == (3, True)
        current.engine.docker("exec", "--detach", "leak", "python3", "-c", LEAK)
        current.until("it is recorded", lambda: "leak" in run_cli(current, "history"))
        current.until("it is restored", lambda: "was restored" in run_cli(current, "get", "events"))
        assert running_workloads(current) == {"db", "leak"}
        run_cli(current, "restore", "batch", "--force")
        assert "batch" in running_workloads(current)
