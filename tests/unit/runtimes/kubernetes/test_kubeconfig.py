"""Kubeconfigs and credential plugins, against a TLS server that reports who logged in."""

import base64
import json
import os
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import test_utils, web

from evictd.core.errors import EvictdError, InputError
from evictd.runtimes.kubernetes import client, credential_plugin
from evictd.system.openssl import run_openssl
from evictd_schemas.sources import KubernetesSource

NEW_KEY = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
PRINT_CREDENTIAL = """echo '{"status": {"token": "issued"}}'"""


@pytest.fixture
def forbid_blocking_calls() -> None:
    """Allow reading the kubeconfig."""


class Site:
    """A directory with certificates, a kubeconfig and a plugin, and the server that they name."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.url = ""
        run_openssl(f"{NEW_KEY} -subj /CN=ca -keyout ca.key -out ca.crt", directory)
        for name in ("server", "alice", "revoked"):
            run_openssl(
                f"{NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.crt -CA ca.crt "
                "-CAkey ca.key -addext subjectAltName=IP:127.0.0.1,DNS:kubernetes "
                "-addext authorityKeyIdentifier=none -addext basicConstraints=CA:FALSE",
                directory,
            )

    def write(self, user: Any = None, **cluster: Any) -> str:
        cluster = {"server": self.url, "certificate-authority": "ca.crt", **cluster}
        return self.write_file(
            "config",
            clusters=[{"name": "c", "cluster": cluster}],
            users=[{"name": "u", "user": user}],
            contexts=[{"name": "x", "context": {"cluster": "c", "user": "u"}}],
            **{"current-context": "x"},
        )

    def write_file(self, name: str, **content: Any) -> str:
        (self.directory / name).write_text(json.dumps(content))
        return str(self.directory / name)

    def write_plugin(self, script: str, **plugin: Any) -> dict[str, Any]:
        """Return a user whose plugin has a path relative to the kubeconfig."""
        path = self.directory / "plugin"
        path.write_text(f"#!/bin/sh\ncd {self.directory}\n{script}\n")
        path.chmod(0o755)
        version = "client.authentication.k8s.io/v1"
        return {"exec": {"apiVersion": version, "command": "./plugin", **plugin}}


async def identify(request: web.BaseRequest) -> web.Response:
    certificate = request.get_extra_info("peercert")
    name = certificate["subject"][0][0][1] if certificate else request.headers.get("Authorization")
    name = request.headers.get("Impersonate-User", name)
    return web.json_response(name, status=401 if name == "revoked" else 200)


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    created = Site(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.crt", tmp_path / "server.key")
    tls.load_verify_locations(tmp_path / "ca.crt")
    tls.verify_mode = ssl.CERT_OPTIONAL
    server = test_utils.RawTestServer(identify)
    await server.start_server(ssl=tls)
    created.url = str(server.make_url(""))
    yield created
    await server.close()


async def log_in(paths: str, requests: int = 1, *, is_attended: bool = False) -> str | None:
    api = client.connect(KubernetesSource(kubeconfig=paths), is_attended=is_attended)
    try:
        names = [await api.request("get", "pods", "/", Any) for _ in range(requests)]
    finally:
        await api.close()
    return names[-1]


async def test_plugin_certificate_is_used_and_renewed(site: Site) -> None:
    for name in ("revoked", "alice"):
        status = {
            "clientCertificateData": (site.directory / f"{name}.crt").read_text(),
            "clientKeyData": (site.directory / f"{name}.key").read_text(),
        }
        site.write_file(f"{name}.json", status=status)
    user = site.write_plugin("cat revoked.json; cp alice.json revoked.json")
    assert await log_in(site.write(user)) == "alice"


@pytest.mark.parametrize(("expiry", "runs"), [("2999", 1), ("2001", 3)])
async def test_credential_is_cached_until_it_expires(site: Site, expiry: str, runs: int) -> None:
    status = {"token": "issued", "expirationTimestamp": f"{expiry}-01-01T00:00:00Z"}
    site.write_file("output", status=status)
    assert await log_in(site.write(site.write_plugin("echo >>runs; cat output")), 3)
    assert len((site.directory / "runs").read_text()) == runs


async def test_login_prompts_and_outlasts_the_request_timeout(
    site: Site, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(credential_plugin, "UNATTENDED_SECONDS", 0.1)
    config = site.write(
        site.write_plugin(f"echo enter the code >&2; sleep 2.5; {PRINT_CREDENTIAL}")
    )
    api = client.connect(KubernetesSource(kubeconfig=config), is_attended=True)
    async with api.stream("get", "pods", "/", seconds=2) as response:
        assert await response.aread() == b'"Bearer issued"'
    await api.close()
    assert "enter the code" in capfd.readouterr().err


async def test_unattended_login_is_blamed_for_its_timeout(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(credential_plugin, "UNATTENDED_SECONDS", 0.1)
    with pytest.raises(client.ApiError, match=r"credential plugin \S+ did not finish within"):
        await log_in(site.write(site.write_plugin("exec sleep 600")))


async def test_plugin_receives_the_cluster(site: Site) -> None:
    script = f'printf %s "$KUBERNETES_EXEC_INFO" >request; {PRINT_CREDENTIAL}'
    extension = {"name": "client.authentication.k8s.io/exec", "extension": {"audience": "a"}}
    user = site.write_plugin(script, provideClusterInfo=True)
    assert await log_in(site.write(user, extensions=[extension])) == "Bearer issued"
    authority = base64.b64encode((site.directory / "ca.crt").read_bytes()).decode()
    assert json.loads((site.directory / "request").read_text())["spec"] == {
        "interactive": False,
        "cluster": {
            "server": site.url,
            "certificate-authority-data": authority,
            "config": {"audience": "a"},
        },
    }


@pytest.mark.parametrize(
    ("script", "plugin", "message"),
    [
        ("echo session expired >&2; exit 7", {}, "exited with 7: session expired"),
        ("echo secret", {}, "printed no ExecCredential"),
        ("""echo '{"status": {}}'""", {}, "returned neither a token nor a client certificate"),
        ("""echo '{"status": {"clientCertificateData": "secret"}}'""", {}, "invalid certificate"),
        ("", {"command": "./missing", "installHint": "Install it"}, "cannot be run: .*Install it"),
        ("", {"interactiveMode": "Always"}, "needs a terminal"),
    ],
)
async def test_plugin_failure_is_named(site: Site, script: str, plugin: Any, message: str) -> None:
    with pytest.raises(EvictdError, match=f"the credential plugin .*{message}") as raised:
        await log_in(site.write(site.write_plugin(script, **plugin)))
    assert "secret" not in str(raised.value)


async def test_files_are_merged(site: Site) -> None:
    (site.directory / "other").mkdir()
    (site.directory / "other" / "token").write_text("first")
    users = [{"name": "u", "user": {"tokenFile": "token"}}, {"name": "unused", "user": 5}]
    (site.directory / "blank").touch()
    files = (
        str(site.directory / "blank"),
        site.write_file("nulls", clusters=None, contexts=None, users=None),
        site.write_file("other/users", users=users),
        site.write({"token": "second"}),
    )
    assert await log_in(os.pathsep.join(files)) == "Bearer first"


async def test_server_name_and_impersonation(site: Site) -> None:
    assert await log_in(site.write({"as": "bob"}, **{"tls-server-name": "kubernetes"})) == "bob"
    with pytest.raises(client.ApiError, match="not valid for 'other'"):
        await log_in(site.write(**{"tls-server-name": "other"}))


async def test_certificate_without_key_identifiers_is_accepted(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    create = ssl.create_default_context

    def create_strict(**options: Any) -> ssl.SSLContext:
        """Verify as Python 3.13 does by default."""
        context = create(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_strict)
    assert await log_in(site.write({"token": "static"})) == "Bearer static"


async def test_proxy_url_is_used(site: Site) -> None:
    async with test_utils.RawTestServer(identify) as proxy:
        cluster = {"server": "http://cluster.invalid", "proxy-url": str(proxy.make_url(""))}
        assert await log_in(site.write({"token": "static"}, **cluster)) == "Bearer static"


async def test_auth_provider_is_named(site: Site) -> None:
    with pytest.raises(InputError, match="user 'u' has an auth-provider"):
        await log_in(site.write({"auth-provider": {"name": "oidc"}}))
