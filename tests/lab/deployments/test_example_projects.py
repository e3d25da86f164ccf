"""Run the Compose projects under examples/ with the commands of their READMEs.

The lab's engine has no network. The checkout's Dockerfile therefore only names an image that was
built beforehand, and nginx's image is made from the host's binary.
"""

import json
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.compose_checkout import CANDIDATE, start_workload

from lab.compose_stack import IMAGE, ComposeStack, build_stack
from lab.docker_engine import DockerEngine
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(600, func_only=True)

CLASSIC_BUILDER = {"DOCKER_BUILDKIT": "0"}  # BuildKit would look the base image up in a registry.
NGINX = """
FROM evictd-lab-base
COPY nginx /usr/sbin/
RUN mkdir /var/lib/nginx /var/log/nginx
CMD ["nginx", "-g", "daemon off;"]
"""


@dataclass(frozen=True, kw_only=True)
class Example(ComposeStack):
    """A running example. `steps` are its README's code blocks between start and cleanup."""

    steps: list[str]

    def run(self, script: str) -> str:
        with self._logs_on_failure():
            result = self.attempt("sh", "-ec", script)
            assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout + result.stderr

    def evictd(self, *arguments: str) -> str:
        return self.compose("exec", "evictd", "evictd", *arguments)

    def read_state(self, service: str) -> dict[str, Any]:
        return dict(self.inspect(service)["State"])


@pytest.fixture(scope="module")
def host(docker_engine: DockerEngine, tmp_path_factory: pytest.TempPathFactory) -> ComposeStack:
    """Provide the images, and another user's container whose labels ask for its eviction."""
    built, context = build_stack(docker_engine), tmp_path_factory.mktemp("nginx")
    shutil.copy("/usr/sbin/nginx", context)
    (context / "Dockerfile").write_text(NGINX)
    project = yaml.safe_load((ROOT / "examples/web-replacement/compose.yml").read_text())
    tag = f"--tag={project['services']['proxy']['image']}"
    docker_engine.run("docker", "build", tag, str(context), variables=CLASSIC_BUILDER)
    labels = ("evictd.protect=false", "evictd.restart-above=1Mi", "com.example.service=web")
    script = "exec python3 -c 'import time; time.sleep(3600)'"
    options = (CANDIDATE, *(f"--label={label}" for label in labels))
    start_workload(built, "bystander", *options, script=script)
    docker_engine.docker("commit", "bystander")  # a dangling image
    return built


def take_inventory(engine: DockerEngine) -> list[list[str]]:
    queries = (
        ("ps", "--all", "--format={{.ID}} {{.State}}"),
        ("images", "--format={{.ID}} {{.Repository}}"),
        ("volume", "ls"),
        ("inspect", "--format={{.State.StartedAt}}", "bystander"),
    )
    return [sorted(engine.docker(*query).splitlines()) for query in queries]


@contextmanager
def run_example(host: ComposeStack, checkout: Path, name: str) -> Iterator[Example]:
    """Start an example and clean it up, and check that the engine is left as it was."""
    directory = shutil.copytree(ROOT / "examples" / name, checkout / "examples" / name)
    (checkout / "Dockerfile").write_text(f"FROM {IMAGE}\n")
    readme = (directory / "README.md").read_text()
    start, *steps, clean_up = re.findall(r"^```sh\n(.*?)^```", readme, re.MULTILINE | re.DOTALL)
    example = Example(
        engine=host.engine,
        variables=host.variables | CLASSIC_BUILDER,
        files=("compose.yml",),
        project=yaml.safe_load((directory / "compose.yml").read_text())["name"],
        checkout=directory,
        steps=steps,
    )
    before = take_inventory(host.engine)
    try:
        example.run(start)
        yield example
        request = "docker compose exec evictd evictd request bystander --wait --timeout 30s"
        assert "protected" in example.run(f"! {request}")
    finally:
        example.run(clean_up)
    assert take_inventory(host.engine) == before


def expect_each_job_done_once(example: Example, count: int) -> None:
    def list_jobs() -> str:
        return example.compose("exec", "worker", "python3", "jobs.py")

    example.until("the last job is done", lambda: f"job {count}: done" in list_jobs())
    expected = [f"job {number}: done, attempts: 1" for number in range(1, count + 1)]
    assert list_jobs().splitlines() == expected


def test_queue_worker_loses_and_repeats_no_job(host: ComposeStack, tmp_path: Path) -> None:
    with run_example(host, tmp_path, "queue-worker") as example:
        evict, restore, request, withdraw = example.steps

        output = example.run(evict)
        assert re.search(r"job 1: step \d+ of 30", output)
        assert not example.read_state("worker")["Running"]
        assert "job 2" not in example.compose("logs", "worker")
        example.run(restore)
        expect_each_job_done_once(example, 2)

        started = example.read_state("worker")["StartedAt"]
        example.run(request)
        example.until(
            "the worker has paused",
            lambda: '" 202 ' in example.run(f"docker compose logs --since {started} worker"),
        )
        example.run(withdraw)
        expect_each_job_done_once(example, 4)
        assert example.read_state("worker")["StartedAt"] == started


def expect_no_failed_request(example: Example) -> dict[str, int]:
    """Wait for the client's next totals, which include any request that is running now."""
    _, show_totals = example.steps
    earlier = example.run(show_totals)
    example.until("the client prints its totals", lambda: example.run(show_totals) != earlier)
    line = example.run(show_totals)
    totals = dict(json.loads(line[line.index("{") :]))  # Compose may prefix a terminal escape
    assert totals["failed"] == 0, totals
    return totals


def test_no_request_fails_in_ten_replacements(host: ComposeStack, tmp_path: Path) -> None:
    with run_example(host, tmp_path, "web-replacement") as example:
        replace_twice, _ = example.steps
        totals = expect_no_failed_request(example)
        assert totals["green"] == 0

        for _ in range(5):
            example.run(replace_twice)
            green = example.read_state("green")
            assert (green["Status"], green["ExitCode"]) == ("exited", 0)
            earlier, totals = totals, expect_no_failed_request(example)
            assert totals["green"] > earlier["green"]


def test_server_keeps_running_without_a_replacement(host: ComposeStack, tmp_path: Path) -> None:
    with run_example(host, tmp_path, "web-replacement") as example:
        example.compose("rm", "--force", "green")
        example.evictd("request", "evictd-web/blue")

        listing = ("get", "evictions", "--output=json")
        example.until("the budget blocks the stop", lambda: "budget" in example.evictd(*listing))
        assert "there is no replacement" in example.evictd(*listing)
        expect_no_failed_request(example)
