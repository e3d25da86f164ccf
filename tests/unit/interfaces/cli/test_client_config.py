"""`evictd client-config` writes Mosquitto option files and prints connection settings."""

import json
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from evictd.app.config_files import save_config_path
from evictd.app.credentials import CLIENTS, saved_client_address
from evictd.bus.address import Address, parse_address
from evictd.core.errors import InputError
from evictd.interfaces.cli.client_config import client_config_command
from lab.paths import ROOT

Run = Callable[..., Result]
BROKER = "mqtt://ada:secret@10.0.0.5:1884"


def test_writes_a_private_option_file_for_each_client(run: Run, tmp_path: Path) -> None:
    result = run("client-config", "--broker", BROKER, "--folder", tmp_path / "config")
    assert result.exit_code == 0
    for client in ("mosquitto_pub", "mosquitto_sub"):
        path = tmp_path / "config" / client
        assert path.read_text() == (
            "# written by evictd client-config\n-h 10.0.0.5\n-p 1884\n-V 5\n-u ada\n-P secret\n"
        )
        assert path.stat().st_mode & 0o777 == 0o600
        assert str(path) in result.stdout.splitlines()


def test_anonymous_broker_writes_no_user(run: Run, tmp_path: Path) -> None:
    run("client-config", "--broker", "mqtt://127.0.0.1:1883", "--folder", tmp_path)
    assert "-u" not in (tmp_path / "mosquitto_pub").read_text()


def test_default_directory_follows_xdg(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "xdg"))
    assert run("client-config", "--broker", BROKER).exit_code == 0
    assert (tmp_path / "xdg/evictd/mosquitto_sub").is_file()
    monkeypatch.delenv("XDG_CONFIG_HOME")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    assert run("client-config", "--broker", BROKER).exit_code == 0
    assert (tmp_path / "home/.config/evictd/mosquitto_sub").is_file()


def test_foreign_file_is_overwritten_only_with_force(run: Run, tmp_path: Path) -> None:
    (tmp_path / "mosquitto_sub").write_text("-h home\n")
    result = run("client-config", "--broker", BROKER, "--folder", tmp_path)
    assert isinstance(result.exception, InputError)
    assert "use --force to overwrite it" in str(result.exception)
    assert (tmp_path / "mosquitto_sub").read_text() == "-h home\n"
    assert not (tmp_path / "mosquitto_pub").exists()
    assert run("client-config", "--broker", BROKER, "--folder", tmp_path, "--force").exit_code == 0
    assert "-h 10.0.0.5" in (tmp_path / "mosquitto_sub").read_text()


def test_own_file_is_overwritten(run: Run, tmp_path: Path) -> None:
    run("client-config", "--broker", BROKER, "--folder", tmp_path)
    result = run("client-config", "--broker", "mqtt://10.0.0.6", "--folder", tmp_path)
    assert result.exit_code == 0
    assert "-h 10.0.0.6\n-p 1883\n" in (tmp_path / "mosquitto_pub").read_text()


def test_fails_if_the_local_broker_never_ran(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(tmp_path))
    result = run("client-config", "--folder", tmp_path)
    assert isinstance(result.exception, InputError)
    assert not (tmp_path / "mosquitto_pub").exists()


def test_saved_options_provide_the_broker_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert saved_client_address() is None
    (tmp_path / "evictd").mkdir()
    (tmp_path / "evictd/mosquitto_pub").write_text("-h elsewhere\n-p 1884\n")
    assert saved_client_address() is None, "files without the signature must be ignored"
    signed = "# written by evictd client-config\n-h 10.0.0.5\n-p 1884\n-V 5\n-u ada\n-P s t\n"
    (tmp_path / "evictd/mosquitto_pub").write_text(signed)
    found = saved_client_address()
    assert found is not None
    assert found == Address(
        host="10.0.0.5",
        port=1884,
        username="ada",
        password="s t",  # noqa: S106 - a dummy that checks that spaces are preserved
    )


PASSWORD = "it's $(false) %s @/#"  # noqa: S105 - exercises quoting
COMPOSE = {
    "EVICTD_BROKER": "mqtt://bus:1883",
    "EVICTD_BROKERUSER": "operator",
    "EVICTD_BROKERPASSWORD": PASSWORD,
    "EVICTD_PORT": "28830",
}


def run_under_compose(*arguments: str, **variables: str) -> str:
    runner = CliRunner(env=COMPOSE | variables)
    return runner.invoke(client_config_command, arguments, catch_exceptions=False).stdout


def run_script(home: Path, *arguments: str) -> int:
    script = run_under_compose("-o", "script", *arguments)
    variables = {"HOME": str(home), "PATH": "/usr/bin:/bin"}
    return subprocess.run(["sh"], input=script, text=True, env=variables, check=False).returncode


@pytest.mark.parametrize("arguments", [(), ("--print",), ("-o", "text")])
def test_compose_prints_published_port(arguments: tuple[str, ...]) -> None:
    expected = f"host: 127.0.0.1\nport: 28830\nuser: operator\npassword: {PASSWORD}\n"
    assert run_under_compose(*arguments) == expected


def test_external_broker_keeps_its_address() -> None:
    settings = json.loads(
        run_under_compose("-o", "json", EVICTD_BROKER="mqtts://broker.example:8883")
    )
    assert (settings["host"], settings["port"], settings["tls"]) == ("broker.example", 8883, True)


def test_url_round_trips() -> None:
    parsed = parse_address(run_under_compose("-o", "url").strip())
    assert (parsed.port, parsed.username, parsed.password) == (28830, "operator", PASSWORD)


@pytest.mark.parametrize("port", ["0", "70000", "1883-1890"])
def test_unusable_port_is_rejected(port: str) -> None:
    with pytest.raises(InputError, match="EVICTD_PORT"):
        run_under_compose(EVICTD_PORT=port)


def test_operator_password_is_not_printed_for_viewer() -> None:
    with pytest.raises(InputError, match="EVICTD_BROKERUSER=viewer"):
        run_under_compose("--login", "viewer")


def test_compose_prints_the_viewer_password(tmp_path: Path) -> None:
    for user in ("operator", "viewer"):
        (tmp_path / f"{user}.password").write_text(f"of-{user}")
    file = str(tmp_path / "operator.password")
    output = run_under_compose(
        "--login", "viewer", EVICTD_BROKERPASSWORD="", EVICTD_BROKERPASSWORD_FILE=file
    )
    assert output.endswith("user: viewer\npassword: of-viewer\n")


def test_script_writes_private_files_and_can_be_repeated(tmp_path: Path) -> None:
    home = tmp_path / "my home"
    assert [run_script(home), run_script(home)] == [0, 0]
    for client in CLIENTS:
        file = home / ".config/evictd" / client
        assert {"-p 28830", f"-P {PASSWORD}"} <= set(file.read_text().splitlines())
        assert file.stat().st_mode & 0o777 == 0o600


def test_script_overwrites_user_files_only_with_force(tmp_path: Path) -> None:
    file = tmp_path / "mosquitto_sub"
    file.write_text("-h mine\n")
    assert run_script(tmp_path, "--folder", str(tmp_path)) == 2
    assert ([*tmp_path.iterdir()], file.read_text()) == ([file], "-h mine\n")
    assert run_script(tmp_path, "--folder", str(tmp_path), "--force") == 0
    assert "-p 28830" in file.read_text()


def test_both_ways_to_save_the_login_say_what_it_does(run: Run, tmp_path: Path) -> None:
    command = ("client-config", "--broker", BROKER, "--folder", tmp_path)
    script = run(*command, "-o", "script").stdout
    scripted = subprocess.run(["sh"], input=script, capture_output=True, text=True, check=True)

    for notice in (run(*command).stderr, scripted.stderr):
        assert f"login in {tmp_path}." in notice
        assert "secret" not in notice


@pytest.mark.parametrize("is_script", [False, True])
def test_login_of_an_earlier_release_is_deleted_but_not_the_users_own_file(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_script: bool
) -> None:
    shared = tmp_path / ".config"
    shared.mkdir()
    (shared / "mosquitto_pub").write_text("# written by evictd client-config\n-P old\n")
    (shared / "mosquitto_sub").write_text("-h home\n")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(shared))

    code = run_script(tmp_path) if is_script else run("client-config", "--broker", BROKER).exit_code

    assert code == 0
    assert {path.name for path in shared.iterdir()} == {"evictd", "mosquitto_sub"}


def receive_connect_packet(server: socket.socket, command: list[object], home: Path) -> bytes:
    variables = {"HOME": str(home), "PATH": "/usr/bin:/bin"}
    with subprocess.Popen([*map(str, command), "-t", "lamp", "-n"], env=variables) as client:
        try:
            server.settimeout(20)
            with server.accept()[0] as connection:
                return connection.recv(4096)
        finally:
            client.kill()


def test_only_the_wrapper_sends_the_login_and_only_to_its_broker(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert run_script(tmp_path, "--broker", f"mqtt://127.0.0.1:{port}") == 0
        address = ["-h", "127.0.0.1", "-p", port]
        wrapped = receive_connect_packet(server, [ROOT / "pub"], tmp_path)
        plain = receive_connect_packet(server, ["mosquitto_pub", *address], tmp_path)

    assert (PASSWORD.encode() in wrapped, PASSWORD.encode() in plain) == (True, False)
    command = [ROOT / "sub", *map(str, address)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, "use mosquitto_sub" in result.stderr) == (2, True)


def test_broker_comes_from_the_file_that_the_node_uses(offline_run: Run, host_root: Path) -> None:
    file = host_root / "evictd.yaml"
    file.write_text("broker: mqtt://127.0.0.1:4321\n")
    save_config_path(host_root / "state", file)
    assert offline_run("client-config", "--print").stdout == "host: 127.0.0.1\nport: 4321\n"
