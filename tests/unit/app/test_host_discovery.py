"""The local node name, host identity, runtimes and the saved configuration path."""

import socketserver
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from evictd.app import host_discovery, runtimes
from evictd.app.config_files import CONFIG_PATH_FILE, find_last_used_file, save_config_path
from evictd.app.engine_name import engine_name
from evictd.config import load_text
from evictd.core.errors import InputError
from evictd.interfaces.cli import evictd
from evictd.runtimes.settings import WorkloadSettings
from evictd_schemas.configuration import Configuration


def last_config_path(directory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("EVICTD_STATEFOLDER", str(directory))
        return find_last_used_file()


def test_saved_path_is_returned(tmp_path: Path) -> None:
    file = tmp_path / "evictd.yaml"
    file.write_text("mode: act\n")
    save_config_path(tmp_path, file)
    assert last_config_path(tmp_path) == file


def test_start_without_a_file_clears_the_path(tmp_path: Path) -> None:
    file = tmp_path / "evictd.yaml"
    file.write_text("mode: act\n")
    save_config_path(tmp_path, file)
    save_config_path(tmp_path, None)
    assert last_config_path(tmp_path) is None


def test_deleted_file_is_ignored(tmp_path: Path) -> None:
    save_config_path(tmp_path, tmp_path / "gone.yaml")
    assert last_config_path(tmp_path) is None


def test_missing_state_directory_has_no_path(tmp_path: Path) -> None:
    assert last_config_path(tmp_path / "nowhere") is None


@pytest.mark.parametrize("garbage", [b"\xff\xfe", b"\0", b"", b"\n\n", b"x" * 10_000])
def test_corrupt_record_is_ignored(garbage: bytes, tmp_path: Path) -> None:
    (tmp_path / CONFIG_PATH_FILE).write_bytes(garbage)
    assert last_config_path(tmp_path) is None


ENGINE_NAME = "edge-7"


class EngineHandler(BaseHTTPRequestHandler):
    """A fake container engine that reports its name."""

    def do_GET(self) -> None:
        """Answer GET /info."""
        self.send_response(200)
        self.end_headers()
        self.wfile.write(msgspec.json.encode({"Name": ENGINE_NAME, "Images": 3}))

    def address_string(self) -> str:
        return "client"

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Path]:
    """Serve the fake engine on a Unix socket."""
    path = tmp_path / "docker.sock"
    with socketserver.UnixStreamServer(str(path), EngineHandler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield path
        server.shutdown()
        thread.join()


def configured(text: str) -> Configuration:
    """Load and validate a configuration."""
    return load_text(text, "f").configuration


@pytest.fixture(autouse=True)
def isolated_host(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fix the hostname and unset `DOCKER_HOST`."""
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setattr("socket.gethostname", lambda: "attic")


def test_the_configured_name_comes_first(engine: Path) -> None:
    text = f"node: box\nsources: {{runtimes: {{docker: {{socket: {engine}}}}}}}"
    assert host_discovery.local_node_name(configured(text)) == "box"


def test_engine_name_is_preferred_to_hostname(engine: Path) -> None:
    text = f"sources: {{runtimes: {{docker: {{socket: {engine}}}}}}}"
    assert host_discovery.local_node_name(configured(text)) == ENGINE_NAME


def test_hostname_is_used_without_an_engine(tmp_path: Path) -> None:
    text = f"sources: {{runtimes: {{docker: {{socket: {tmp_path}/none}}}}}}"
    assert host_discovery.local_node_name(configured(text)) == "attic"
    assert engine_name(f"unix://{tmp_path}/none") is None
    assert engine_name("tcp://127.0.0.1:9") is None


@pytest.mark.parametrize("name", ["3f1c0de4b5a6", "3f1c0de4b5a6" + "0" * 52])
def test_container_id_is_rejected_as_node_name(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, name: str
) -> None:
    monkeypatch.setattr("socket.gethostname", lambda: name)
    text = f"sources: {{runtimes: {{docker: {{socket: {tmp_path}/none}}}}}}"
    with pytest.raises(InputError, match=r"is a container ID.*EVICTD_NODE"):
        host_discovery.local_node_name(configured(text))


def test_hostname_must_be_a_valid_topic_level(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("socket.gethostname", lambda: "a+b")
    with pytest.raises(InputError, match="is not a valid MQTT topic level"):
        host_discovery.local_node_name(
            configured("sources: {runtimes: {docker: {enabled: false}}}")
        )


def test_docker_host_overrides_the_configured_socket(
    engine: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = f"sources: {{runtimes: {{docker: {{socket: {engine}}}}}}}"
    assert host_discovery.engine_address(configured(text)) == f"unix://{engine}"
    monkeypatch.setenv("DOCKER_HOST", "tcp://proxy:2375")
    assert host_discovery.engine_address(configured(text)) == "tcp://proxy:2375"


def test_configured_engine_is_expected_unless_disabled(tmp_path: Path) -> None:
    absent = f"sources: {{runtimes: {{docker: {{socket: {tmp_path}/none}}}}}}"
    assert host_discovery.engine_address(configured(absent)) == f"unix://{tmp_path}/none"
    off = "sources: {runtimes: {docker: {enabled: false}}}"
    assert host_discovery.engine_address(configured(off)) is None
    wanted = f"sources: {{runtimes: {{docker: {{enabled: true, socket: {tmp_path}/none}}}}}}"
    assert host_discovery.engine_address(configured(wanted)) == f"unix://{tmp_path}/none"


def test_host_identity_is_a_stable_short_hash(tmp_path: Path) -> None:
    assert host_discovery.host_identity() == host_discovery.host_identity()
    assert len(host_discovery.host_identity()) == 16


def test_containers_share_the_identity_written_by_node_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The identity is created once and is used if the image's `/etc/machine-id` is empty."""
    (tmp_path / "empty").touch()
    shared = tmp_path / host_discovery.SHARED_IDENTITY.name
    monkeypatch.setattr(host_discovery, "MACHINE_ID_PATHS", (tmp_path / "empty", shared))
    alone, made = host_discovery.host_identity(), set()
    for _ in range(2):
        written = CliRunner().invoke(
            evictd, ["node-name", "--write", str(tmp_path / "name")], env={"EVICTD_NODE": "box"}
        )
        assert written.exit_code == 0
        made.add(shared.read_text())
    assert (tmp_path / "name").read_text() == "box\n"
    assert len(made) == 1
    assert host_discovery.host_identity() != alone


def test_first_matching_workload_pattern_applies() -> None:
    settings_for = runtimes.build_settings_lookup(
        configured(
            "workloads:\n"
            "  shop/db: {protect: true}\n"
            "  'shop/*': {priority: 5, restore: never, request: {memory: 1Ki}}\n"
            "  batch: {priority: -5}\n"
        )
    )
    assert settings_for("shop", "db") == WorkloadSettings(protect=True)
    assert settings_for("shop", "web") == WorkloadSettings(
        position=1, is_pattern=True, priority=5, restore="never", requests={"memory": 1024}
    )
    assert settings_for("anywhere", "batch") == WorkloadSettings(
        position=2, priority=-5, covers_shortened_name=False, names_namespace=False
    )
    assert settings_for("other", "web") is None


def test_configured_runtimes_are_built(tmp_path: Path) -> None:
    text = (
        "sources:\n  runtimes:\n"
        f"    docker: {{enabled: true, socket: {tmp_path}/none}}\n    cgroup: {{parent: /pods}}\n"
    )
    assert [runtime.name for runtime in runtimes.runtimes(configured(text))] == [
        "docker",
        "build",
        "cgroup",
    ]


@pytest.mark.parametrize(
    ("broker", "names"),
    [("mqtt://queue:1883", ("queue",)), ("owned:1884", ()), ("", ())],
)
def test_broker_container_is_protected(broker: str, names: tuple[str, ...]) -> None:
    text = f"broker: {broker}" if broker else ""
    assert runtimes.broker_container_names(configured(text)) == names


def test_boot_id_comes_from_the_kernel() -> None:
    assert host_discovery.boot_id() == Path("/proc/sys/kernel/random/boot_id").read_text().strip()
