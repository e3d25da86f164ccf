"""Starting with a broken file that the configuration refers to, with and without its copy."""

import asyncio
import os
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest

from evictd.app.config_files import KEEP_LAST_VALID
from evictd.app.credentials import worker_address
from evictd.app.gateway_token import load_token
from evictd.app.live_configuration import LiveConfiguration
from evictd.app.reloader import ConfigReloader
from evictd.app.saved_references import SUFFIX, read_references, save_references
from evictd.core.errors import EvictdError, InputError
from evictd.interfaces.cli.config_loading import load_running_config, load_startup_config
from evictd.interfaces.fleet.certificates import create_certificates
from evictd_schemas import ReloadRequest
from evictd_schemas.configuration import Configuration

MAIN = "mode: act\nnode: edge\n"
EXTERNAL = "broker: mqtts://127.0.0.1:1\n"
TLS = "{ca: ca.crt, certificate: server.crt, key: server.key}"
VALUES = {
    "NOTIFICATIONS": "urls: ['json://127.0.0.1/hook']",
    "WORKLOADS": "db: {protect: true}",
    "GATEWAY": f"{{token: {'s3cret' * 8}, requireToken: true}}",
    "HOME_ASSISTANT": "{broker: 'mqtt://127.0.0.1', user: a, password: s3cret}",
    "BROKER_PASSWORD": "s3cret",
}
with_damage = pytest.mark.parametrize("content", [None, b"", b"\0" * 9, b"\xff\xfe"], ids=repr)


@dataclass
class Host:
    directory: Path
    monkeypatch: pytest.MonkeyPatch

    def write(self, name, content):
        file = self.directory / name
        file.unlink(missing_ok=True)
        if content is not None:
            file.write_bytes(content.encode() if isinstance(content, str) else content)

    def refer(self, key, content):
        self.write(key, content)
        self.monkeypatch.setenv(f"EVICTD_{key}_FILE", str(self.directory / key))

    def start(self, text=MAIN, **options):
        """Load and save as a worker does. Return its settings and what it reports."""
        self.write("evictd.yaml", text)
        loaded, startup = load_startup_config(text and self.directory / "evictd.yaml", **options)
        self.reloader = ConfigReloader(
            LiveConfiguration(loaded.configuration, "edge"), startup, "all"
        )
        asyncio.run(self.reloader.save())
        return loaded.configuration, self.reloader.status.reference_error


@pytest.fixture(scope="module")
def certificates():
    return create_certificates("127.0.0.1")


@pytest.fixture
def host(tmp_path, monkeypatch, certificates):
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(tmp_path))
    monkeypatch.setenv(KEEP_LAST_VALID, "true")
    for name, text in certificates.items():
        (tmp_path / name).write_text(text)
    return Host(tmp_path, monkeypatch)


@with_damage
@pytest.mark.parametrize("key", VALUES)
def test_copy_stands_in_at_every_restart(host, key, content):
    host.refer(key, VALUES[key])
    valid, _ = host.start(MAIN + EXTERNAL)
    host.write(key, content)
    for _ in range(2):
        configuration, report = host.start(MAIN + EXTERNAL)
        assert configuration == valid
        assert report.endswith(f"with the last valid content of {host.directory / key}")
        assert "s3cret" not in report
    assert load_running_config(host.directory / "evictd.yaml", None) == valid
    assert (host.directory / f"all{SUFFIX}").stat().st_mode & 0o077 == 0
    host.monkeypatch.delenv(KEEP_LAST_VALID)
    with pytest.raises(EvictdError, match=key):
        host.start(MAIN + EXTERNAL)


@pytest.mark.parametrize("typo", ["repeatInterval: 1 day", "\tevents: []"])
def test_edits_to_other_files_apply_and_are_saved(host, typo):
    for key in ("NOTIFICATIONS", "WORKLOADS"):
        host.refer(key, VALUES[key])
    valid, _ = host.start()
    host.write("NOTIFICATIONS", f"{VALUES['NOTIFICATIONS']}\n{typo}")
    host.write("WORKLOADS", "web: {protect: true}")
    for text in ("mode: observe", "mode: ["):
        configuration, _ = host.start(text)
        assert (configuration.mode, [*configuration.workloads]) == ("observe", ["web"])
        assert configuration.notifications == valid.notifications


def test_copy_needs_no_configuration_file(host):
    host.refer("WORKLOADS", VALUES["WORKLOADS"])
    valid, _ = host.start(None)
    host.write("WORKLOADS", None)
    assert host.start(None)[0] == valid


def test_reload_refuses_a_broken_file_and_saves_a_valid_one(host):
    host.refer("WORKLOADS", VALUES["WORKLOADS"])
    host.start()
    for content in ("web: {}", ""):
        host.write("WORKLOADS", content)
        asyncio.run(host.reloader.reload(ReloadRequest(uid="1")))
        assert ("is empty" in host.reloader.status.error) == (not content)
    assert [*host.start()[0].workloads] == ["web"]


def test_rules_are_never_left_out(host):
    host.refer("WORKLOADS", "db: {protcet: true}")
    with pytest.raises(InputError, match="protcet"):
        host.start()


@with_damage
@pytest.mark.parametrize(
    ("key", "section"), [("BRIDGE", "bridge"), ("HOME_ASSISTANT", "homeAssistant")]
)
def test_integration_is_off_rather_than_anonymous(host, key, section, content):
    host.refer(key, content)
    configuration, report = host.start(f"{MAIN}{section}: {{broker: 'mqtt://127.0.0.1'}}")
    assert configuration == Configuration(
        mode="act", node="edge", state_directory=str(host.directory)
    )
    assert "evictd starts without" in report


@with_damage
def test_gateway_falls_back_to_loopback_and_a_generated_token(host, content):
    host.refer("GATEWAY", content)
    configuration, _ = host.start()
    assert load_token(configuration.gateway) is None
    assert configuration.gateway.listen == "127.0.0.1:18880"


@with_damage
@pytest.mark.parametrize("key", ["BROKER", "BROKER_USER", "BROKER_PASSWORD", "BROKER_TLS"])
def test_broker_is_not_dialed_without_its_settings(host, key, content):
    host.refer(key, content)
    assert worker_address(host.start(MAIN + EXTERNAL)[0], "all").refusal
    with pytest.raises(EvictdError, match=key):
        host.start(MAIN + EXTERNAL, needs_broker=True, only_reports=True)


@with_damage
@pytest.mark.parametrize(
    ("setting", "name"), [("ca", "ca.crt"), ("certificate", "server.crt"), ("key", "server.key")]
)
def test_copy_of_a_tls_file_stands_in(host, certificates, setting, name, content):
    bridged = f"{MAIN}bridge: {{broker: 'mqtts://127.0.0.1', tls: {TLS}}}"
    host.start(bridged)
    host.write(name, content)
    assert getattr(host.start(bridged)[0].bridge.tls, setting) == certificates[name]
    configuration, report = host.start(f"{MAIN}{EXTERNAL}brokerTls: {TLS}")
    assert getattr(worker_address(configuration, "all").tls_settings, setting) == certificates[name]
    assert report.count("last valid content") == 1


def test_missing_certificate_does_not_bring_back_plaintext(host):
    host.refer("BRIDGE", "broker: mqtt://127.0.0.1")
    host.start()
    host.write("BRIDGE", "{broker: 'mqtts://127.0.0.1', tls: {ca: missing.crt}}")
    configuration, report = host.start()
    assert (configuration.mode, configuration.bridge.broker) == ("act", None)
    assert report.startswith("bridge.tls.ca cannot be read")

    host.start(f"{MAIN}broker: mqtt://127.0.0.1:1")
    configuration, _ = host.start(f"{MAIN}{EXTERNAL}brokerTls: {{ca: missing.crt}}")
    assert worker_address(configuration, "all").refusal


def test_copies_of_a_kubelets_files_stand_in(host):
    flags = "--config=kubelet/base.yaml --config-dir=kubelet --eviction-max-pod-grace-period=5"
    (host.directory / "kubelet").mkdir()
    host.write("kubelet/base.yaml", "evictionHard: {memory.available: 1Gi}")
    host.write("kubelet/a.conf", "evictionHard: {nodefs.available: 7%}")
    valid, _ = host.start(flags)
    shutil.rmtree(host.directory / "kubelet")
    assert host.start(flags)[0] == valid


def test_password_that_only_a_group_may_read_is_not_copied(host, monkeypatch):
    host.write("password", "s3cret")
    (file := host.directory / "password").chmod(0o440)
    for name in ("geteuid", "getegid"):
        monkeypatch.setattr(os, name, lambda: 54321)
    save_references(host.directory, "evictor", {str(file): "s3cret", "/gone": "kept"})
    assert read_references("") == {"/gone": "kept"}
