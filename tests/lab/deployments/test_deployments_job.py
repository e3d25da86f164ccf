"""The commands of the GitHub job `deployments`, on the lab's stand-ins for the base images."""

import pytest
import yaml

from lab.compose_stack import IMAGE, ComposeStack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, DockerEngine, run_builder
from lab.paths import ROOT

TRIAL_SECONDS = 400
pytestmark = pytest.mark.timeout(TRIAL_SECONDS + 60, func_only=True)

JOB = yaml.safe_load((ROOT / ".github/workflows/test.yml").read_text())["jobs"]["deployments"]
BUILD, *TRIALS = (step["run"] for step in JOB["steps"] if step.get("run", "").startswith(".ci/"))


@pytest.fixture(scope="module")
def engine(docker_engine: DockerEngine, tmp_path_factory: pytest.TempPathFactory) -> DockerEngine:
    """An empty engine with the image that the job builds. Only the builder can download."""
    archive = tmp_path_factory.mktemp("image") / "image.tar"
    with run_builder() as builder:
        builder.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        builder.run(*BUILD.split(), "--network=host", directory=ROOT, seconds=PREPARATION_SECONDS)
        builder.docker("save", f"--output={archive}", IMAGE, seconds=PREPARATION_SECONDS)
    docker_engine.docker("load", f"--input={archive}", seconds=PREPARATION_SECONDS)
    archive.unlink()
    return docker_engine


@pytest.mark.parametrize("command", TRIALS)
def test_trial_passes_and_leaves_nothing_behind(engine: DockerEngine, command: str) -> None:
    data_root = engine.docker("info", "--format={{.DockerRootDir}}").strip()
    output = engine.run(
        *(str(ENGINE_SCRIPT), "inside", *command.split()),
        directory=ROOT,
        variables={
            "DOCKER_SOCKET": str(engine.socket),
            "DOCKER_CONTAINERS": f"{data_root}/containers",
        },
        seconds=TRIAL_SECONDS,
    )
    assert "evictd/v1/demo-7/events/controller/Evicted" in output.splitlines()
    assert engine.docker("ps", "--all", "--quiet") == engine.docker("volume", "ls", "--quiet") == ""


def test_trial_leaves_an_existing_installation_alone(engine: DockerEngine) -> None:
    stack = ComposeStack(engine=engine, variables={"DOCKER_SOCKET": str(engine.socket)})
    engine.docker("volume", "create", "evictd-state")
    try:
        result = stack.attempt(str(ENGINE_SCRIPT), "inside", ".ci/deployments", "single")
        assert (result.returncode, "use an empty one" in result.stderr) == (1, True)
        assert engine.docker("volume", "ls", "--quiet").split() == ["evictd-state"]
    finally:
        engine.docker("volume", "rm", "--force", "evictd-state")
