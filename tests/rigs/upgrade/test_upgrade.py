"""Upgrade a Compose installation of the two latest releases, as the changelog describes.

The checkout needs its Git history, and only committed changes are tested.
"""

import json
import subprocess
from dataclasses import replace
from datetime import UTC, datetime
from functools import cache, partial

import pytest
import yaml
from tests.lab.compose_checkout import (
    host_observation,
    run_cli,
    run_on_host,
    running_workloads,
    start_workload,
    wait_until_observed,
)
from tests.lab.conftest import recent_engine  # noqa: F401  # for the fixture
from tests.lab.installer import start_shop
from tests.rigs.upgrade.operator_steps import (
    PREVIOUS_RELEASE,
    check_password_change,
    check_upgrade_steps,
    create_state,
)

from lab.compose_stack import build_stack, load_release
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(1800)

RELEASES = ("758996d6", PREVIOUS_RELEASE)
COMMENT = "# written by the operator"
LEAK = "import time; held = b'x' * (500 << 20); time.sleep(600)"


@pytest.fixture(scope="module")
def built(recent_engine):  # noqa: F811
    return build_stack(recent_engine)


@pytest.fixture(scope="module")
def load_image(recent_engine):  # noqa: F811
    """Return a function that loads a release's image once, and returns its name."""
    return cache(partial(load_release, recent_engine))


def install_release(current, commit, image):
    """Check out the release, and return its stack."""
    subprocess.run(["git", "clone", "-q", ROOT, current.checkout], check=True)
    subprocess.run(["git", "-C", current.checkout, "reset", "-q", "--hard", commit], check=True)
    variables = {"EVICTD_IMAGE": image}
    return replace(current, variables=current.variables | variables)


def enable_evictions(stack, path, workloads):
    run_cli(stack, "init", path, "--force")
    file = stack.checkout / path
    document = yaml.safe_load(file.read_text()) | {
        "mode": "act",
        "lastResort": "none",  # keeps evictd away from the test host's own processes
        "evictionHard": {"memory.available": "50Mi"},
        "sources": {"intervalSeconds": 2, "memory": {"cgroup": f"/{stack.engine.cgroup}"}},
        "workloads": workloads,
    }
    file.write_text(f"{COMMENT}\n{yaml.safe_dump(document)}")
    stack.compose("restart")
    stack.wait_until_healthy()


def measure_available_memory(stack):
    """Wait for a new sample, since the last one can include the container of a finished command."""
    now = datetime.now(UTC)
    stack.until("it samples", lambda: datetime.fromisoformat(host_observation(stack)["time"]) > now)
    return host_observation(stack)["signals"]["memory.available"]["available"]


def run_script(stack, script):
    return run_on_host(stack, f'evictd() {{ docker compose run --rm -T cli "$@"; }}; {script}')


def upgrade(stack):
    """Pull and recreate the stack. The engine has no network, so the image is already built."""
    subprocess.run(["git", "-C", stack.checkout, "pull", "-q", "--ff-only"], check=True)
    stack.compose("up", "-d", "--no-build")
    stack.wait_until_healthy()


@pytest.fixture(autouse=True)
def remove_workloads(recent_engine):  # noqa: F811
    yield
    if ids := recent_engine.docker("ps", "-aq", "--filter=label=test-workload").split():
        recent_engine.docker("rm", "--force", *ids)


def test_upgrade_keeps_holds_stops_requests_and_history(built, load_image, tmp_path):
    variables = built.variables | {"HOME": str(tmp_path), "COMPOSE_PROJECT_NAME": built.project}
    current = replace(built, checkout=tmp_path / "checkout", variables=variables)
    released = install_release(current, PREVIOUS_RELEASE, load_image(PREVIOUS_RELEASE))
    start_shop(built.engine, tmp_path)
    with released.up():
        workloads = {f"shop/{name}": {"priority": -100} for name in ("app", "worker")}
        enable_evictions(released, "deploy/evictd.local.yaml", workloads)
        released.until("shop is observed", lambda: "shop/app" in run_cli(released, "get", "pods"))
        before = create_state(partial(run_script, released))
        image = released.inspect("responder")["Image"]

        upgrade(current)

        assert current.inspect("responder")["Image"] != image
        check_upgrade_steps(partial(run_script, current), before)
        check_password_change(partial(run_script, current), "docker compose")


@pytest.mark.parametrize("commit", RELEASES)
def test_upgrade_keeps_settings_and_records_and_survives_a_typo(
    built, load_image, tmp_path, commit
):
    current = replace(built, checkout=tmp_path / "checkout")
    released = install_release(current, commit, load_image(commit))
    tracked, local = (current.checkout / f"deploy/evictd{part}.yaml" for part in ("", ".local"))
    for name in ("db", "batch"):
        start_workload(released, name)
    with released.up():
        workloads = {"db": {"protect": True}, "batch": {"priority": -100}}
        enable_evictions(released, "deploy/evictd.yaml", workloads)
        wait_until_observed(released, "batch")
        run_cli(released, "request", "batch", "--wait")

        upgrade(current)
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
        available = measure_available_memory(current)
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
