"""`./install` leaves the operator's files and programs alone, and never overstates its result."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.accounts import USER_ID, Account
from tests.lab.installer import (
    BUILT_IMAGE,
    Operator,
    load_built_image,
    prepare_account,
    prepare_operator,
)
from tests.lab.notification_receiver import receive_notifications
from tests.lab.single_container import find_example

from lab.compose_stack import IMAGE
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(600, func_only=True)

MANUAL = (ROOT / "docs/deployments/the-single-container.md").read_text()
RUN = "{{.Id}} {{.State.StartedAt}}"


@pytest.fixture(scope="module")
def engine(docker_engine: Any) -> Any:
    load_built_image(docker_engine)
    return docker_engine


@pytest.fixture
def operator(engine: Any, tmp_path: Path) -> Iterator[Operator]:
    with prepare_operator(engine, tmp_path) as operator:
        yield operator


def assert_refused(operator: Operator, command: str, message: str, stdin: str = "") -> str:
    """Check that a command fails, and changes neither the files, the image nor the container."""

    def describe() -> tuple[dict[str, bytes], str, str]:
        image = operator.host.engine.docker("images", "--quiet", IMAGE)
        return operator.read_files(), image, operator.inspect(RUN)

    before = describe()
    output = operator.run_failing(command, stdin)
    assert message in " ".join(output.split()), output
    assert describe() == before
    return output


@pytest.mark.parametrize(
    "arguments",
    [
        "--notify ntfy://hunter2",
        "--notify=ntfy://hunter2",
        "--image",
        "--act --notify",
        "--uninstall --act",
    ],
)
def test_wrong_usage_creates_nothing(operator: Operator, arguments: str) -> None:
    result = operator.attempt(f"./install {arguments}")
    assert (result.returncode, "hunter2" in result.stdout) == (2, False)
    assert not operator.directory.exists()


def test_another_evictd_is_left_running(operator: Operator) -> None:
    assert "run ./install first" in operator.run_failing("./install --act")
    stack = f"COMPOSE_PROJECT_NAME=quick DOCKER_SOCKET={operator.host.engine.socket} docker compose"
    operator.run(f"EVICTD_IMAGE={BUILT_IMAGE} {stack} up --detach --no-build")
    output = operator.run_failing("./install")
    assert "after 'docker compose -p quick down'" in output
    assert operator.inspect("{{.State.Running}}", "quick-responder-1") == "true"
    operator.run(f"{stack} down --volumes")

    operator.run(f"docker run --detach --name evictd --network none {BUILT_IMAGE} version")
    assert_refused(operator, "./install", "was not started from a directory named evictd-host")
    assert not operator.directory.exists()


def test_failed_first_start_says_so_and_can_be_repeated(operator: Operator) -> None:
    server = f"{operator.host.engine.image} python3 -m http.server --bind 127.0.0.1 18830"
    operator.run(f"docker run --detach --init --name occupant --network host {server}")
    output = operator.run_failing("./install")
    assert "18830" in output
    assert output.endswith("evictd is not running, so this host is not protected.\n")

    operator.run("docker rm --force occupant; docker build --tag registry.invalid/evictd:1 .")
    (operator.clone / "Dockerfile").unlink()
    assert "found no image evictd:typo" in operator.run_failing("./install --image evictd:typo")
    output = operator.run("./install --image registry.invalid/evictd:1")
    assert "could not be pulled, so its local copy was used" in output
    assert "shop/worker" in output


def test_rerun_replaces_only_what_is_unedited(operator: Operator) -> None:
    program = operator.home / ".local/bin/evictd"
    program.parent.mkdir(parents=True)
    shutil.copy("/bin/true", program)
    assert f"{program} is another program" in operator.run("./install")
    assert program.read_bytes() == Path("/bin/true").read_bytes()
    program.unlink()

    shipped, copy = operator.clone / "deploy/compose.single.yml", operator.directory / "compose.yml"
    shipped.write_text(shipped.read_text().replace("384m", "400m"))
    assert "was kept" not in operator.run("HOME=/nonexistent ./install")  # as under sudo
    assert operator.inspect("{{.HostConfig.Memory}}") == str(400 << 20)

    copy.write_text(edited := copy.read_text().replace("400m", "512m"))
    shipped.write_text(shipped.read_text().replace("400m", "416m"))
    assert "Your compose.yml was kept" in operator.run("./install")
    assert copy.read_text() == edited
    assert "was kept" not in operator.run("./install")

    operator.write_release("LABEL release=2")
    settings = operator.host.configuration.read_text()
    operator.host.configuration.write_text(f"{settings}lastResrot: none\n")
    output = assert_refused(operator, "./install", "did you mean lastResort")
    assert output.endswith("The running evictd was not changed.\n")
    operator.host.configuration.write_text(settings)

    copy.write_text(edited.replace(f"image: {IMAGE}", f"image: {BUILT_IMAGE}"))
    assert_refused(operator, "./install", "names another image")
    copy.write_text(edited)
    (operator.directory / "extra.yml").write_text("services: {evictd: {mem_limit: 600m}}")
    operator.run("cd ~/evictd-host; docker compose -f compose.yml -f extra.yml up --detach")
    assert_refused(operator, "./install", "was started with a further Compose file")


def test_act_is_reported_only_if_evictd_can_act(operator: Operator) -> None:
    operator.run("./install")
    file = operator.host.configuration
    listed = "workloads: {shop/app: {priority: low}}\n"
    for text, message in {
        "mode: observe\n": "may stop no running workload",
        "mode: observe\ntypo: 1\n": "configuration is invalid",
        f"{listed}nodes: [{{match: '*', mode: observe}}]\n": "Set it by hand",
    }.items():
        file.write_text(text)
        assert_refused(operator, "./install --act", message)
        assert "mode observe" in operator.host.evictd("status").splitlines()[0]

    for before, after in {
        f'mode: "dry-run"  # trial\r\n{listed}': f"mode: act  # trial\r\n{listed}",
        f"\ufeffmode:\n{listed}": f"\ufeffmode: act\n{listed}",
        f"{{{listed}}}": f'{{"mode": "act", {listed}}}',
        listed.strip(): f"{listed}mode: act\n",
    }.items():
        file.write_bytes(before.encode())
        operator.run("evictd reload; evictd hold 1h")
        output = operator.run("./install --act")
        assert ("\nheld: " in output, "except where a hold pauses them" in output) == (True, True)
        assert file.read_bytes() == after.encode()

    file.write_text("mode: act\n")
    assert "but no running workload is listed" in operator.run("./install")

    assert "/etc/evictd/evictd.yaml: valid" in operator.run(f"evictd config check {file}")
    operator.run("docker stop evictd")
    assert_refused(operator, "./install --act", "evictd is not ready")
    assert "is exited, so this host is not protected" in operator.run("evictd config check")


def test_url_is_saved_only_if_it_works_and_replaces_none_of_the_operators(
    operator: Operator, tmp_path: Path
) -> None:
    host, notify = operator.host, "./install --notify"
    paths = f"DOCKER_SOCKET={host.engine.socket} DOCKER_CONTAINERS=~/logs"
    # Other modules run their own evictd on this machine, for which `doctor` exits with 1.
    by_hand = find_example(MANUAL, "evictd doctor").rstrip() + " || [ $? = 1 ]"
    operator.run(f"export {paths}\n{by_hand}")
    with receive_notifications(tmp_path / "notifications", host) as (url, read_messages):
        operator.run("./install")
        output = assert_refused(operator, notify, "URL was not saved", "json://127.0.0.1:1/hunter2")
        assert "hunter2" not in output

        settings = host.configuration.read_text()
        host.configure(notifications={"urls": [url]})
        assert_refused(operator, notify, "notifications.urls is already set", url)
        host.configuration.write_text(settings)

        for name in ("compose.override.yml", "docker-compose.override.yml"):
            override = operator.directory / name
            override.write_text("services: {evictd: {mem_limit: 512m}}")
            output = operator.run_failing(notify, url)
            assert "Add 'environment: {EVICTD_NOTIFICATIONS_FILE: " in output
            assert override.read_text() == "services: {evictd: {mem_limit: 512m}}"
            assert list(operator.directory.glob("*override*")) == [override]
            override.unlink()

        operator.run(notify, f"{url}/first")
        run = operator.inspect(RUN)
        summary = operator.run(notify, f"{url}/second").partition("== Summary")[2]
        assert "restart" not in " ".join(summary.split()).replace("a restart policy", "")
        urls = operator.directory / "evictd-config/notifications.yaml"
        assert (urls.read_text(), operator.inspect(RUN)) == (f"urls:\n  - '{url}/second'\n", run)
        assert read_messages().count("Notifications work") == 4

        urls.write_text(f"{urls.read_text()}events: [evicted]\n")
        assert_refused(operator, notify, "notifications.yaml has been edited", url)


def test_run_under_sudo_leaves_the_files_to_their_owner(engine: Any, tmp_path: Path) -> None:
    with (
        prepare_account(engine, Account.DOCKER_GROUP) as operator,
        receive_notifications(tmp_path / "notifications", operator.host) as (url, _),
    ):
        operator.run("./install; chmod 640 ~/evictd-host/evictd-config/evictd.yaml")
        operator.run("sudo ./install --notify; sudo ./install --act", url)
        assert {path.stat().st_uid for path in operator.directory.rglob("*")} == {USER_ID}
        assert operator.host.configuration.stat().st_mode & 0o777 == 0o640
        operator.run("./install --notify", url)

        operator.run("sudo chown root ~/evictd-host/evictd-config/notifications.yaml")
        assert_refused(operator, "./install --notify", "run this with sudo", url)
        assert "sudo rm '/usr/local/bin/evictd'" in operator.run_failing("./install --uninstall")


def imitate_rootless_engine(operator: Operator) -> None:
    client = operator.home / ".local/bin/docker"
    client.parent.mkdir(parents=True, exist_ok=True)
    client.write_text(
        '#!/bin/sh\ncase "$*" in info*SecurityOptions*) echo name=rootless && exit ;; esac\n'
        f'exec {shutil.which("docker")} "$@"\n'
    )
    client.chmod(0o755)


def test_rootless_engine_gets_loopback_ports_and_upgrades(operator: Operator) -> None:
    imitate_rootless_engine(operator)
    assert "the dashboard is at http://127.0.0.1:18880/" in operator.run("./install")
    shipped = operator.clone / "deploy/compose.single.yml"
    shipped.write_text(shipped.read_text().replace("384m", "400m"))
    assert "was kept" not in operator.run("rm ~/.local/bin/docker; ./install")
    assert operator.inspect("{{.HostConfig.Memory}}") == str(400 << 20)
    assert json.loads(operator.inspect("{{json .HostConfig.PortBindings}}")) == {
        f"{port}/tcp": [{"HostIp": "127.0.0.1", "HostPort": port}] for port in ("18830", "18880")
    }
    curl = 'curl -sf --oauth2-bearer "$(evictd sign-in --token)"'
    assert "items" in operator.run(f"{curl} http://127.0.0.1:18880/api/v1/nodes")
    operator.run("evictd client-config -o script | sh")
    assert "ready" in operator.run(f"{ROOT}/sub -C 1 -W 10 -t 'evictd/v1/+/workers/all'")
    assert "No restore is pending." in operator.run("./install --uninstall")


def test_existing_installation_keeps_its_network(operator: Operator) -> None:
    operator.run("./install")
    files = operator.read_files()
    imitate_rootless_engine(operator)
    assert "evictd stays on the engine's host network" in operator.run("./install")
    assert operator.inspect("{{.HostConfig.NetworkMode}}") == "host"
    assert operator.read_files() == files
