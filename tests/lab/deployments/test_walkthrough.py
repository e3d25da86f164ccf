"""The README and the walkthrough under `./up`, in the Compose stack and after `./install`."""

import tempfile
from pathlib import Path

import pytest
from tests.lab.clone_user import CloneUser
from tests.lab.compose_checkout import run_stack
from tests.lab.installer import load_built_image, prepare_operator
from tests.readme import follow_readme
from tests.walkthrough import SECTIONS, Reader

from lab.docker_engine import ENGINE_SCRIPT

pytestmark = pytest.mark.timeout(1800)

ON_ENGINE_HOST = (str(ENGINE_SCRIPT), "inside")


@pytest.fixture
def up(tmp_path):
    with tempfile.TemporaryDirectory() as directory:
        user = CloneUser("nobody", Path(directory))
        command = ".venv/bin/evictd"
        with user.up():
            user.assert_healthy()
            yield Reader(
                directory=tmp_path,
                environment=user.environment,
                evictd=command,
                prefix=("setpriv", "--reuid", "nobody"),
                checkout=user.checkout,
            )


@pytest.fixture
def stack(docker_engine, tmp_path, tmp_path_factory):
    with run_stack(docker_engine, tmp_path_factory) as system:
        (system.checkout / "examples/demo.sh").chmod(0o700)
        yield Reader(
            directory=tmp_path,
            environment=docker_engine.environment | system.variables,
            evictd="docker compose --progress quiet run --rm cli",
            checkout=system.checkout,
            prefix=ON_ENGINE_HOST,
        )


@pytest.fixture
def installed(docker_engine, tmp_path):
    load_built_image(docker_engine)
    with prepare_operator(docker_engine, tmp_path) as operator:
        operator.run("./install && evictd client-config -o script | sh")
        yield Reader(
            directory=tmp_path,
            environment=docker_engine.environment | operator.host.variables,
            evictd="command evictd",
            prefix=ON_ENGINE_HOST,
        )


@pytest.mark.parametrize("deployment", ["up", "stack"])
def test_readme_output_is_as_shown(request, deployment):
    reader = request.getfixturevalue(deployment)
    with reader.open_terminal("forget") as terminal:  # The README must connect the clients itself.
        terminal.run('rm "${XDG_CONFIG_HOME:-$HOME/.config}"/evictd/mosquitto_?ub')
    follow_readme(reader, is_under_up=deployment == "up")


@pytest.mark.parametrize("deployment", ["up", "stack", "installed"])
def test_output_is_as_shown_twice_in_a_row(request, deployment):
    request.getfixturevalue(deployment).follow([*SECTIONS, *SECTIONS])
