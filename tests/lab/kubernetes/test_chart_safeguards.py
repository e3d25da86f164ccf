"""The chart's readiness, `exec` responders and drain, on a node with a self-signed kubelet."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from tests.lab.helm_release import Release, wait

from evictd.system.openssl import run_openssl
from lab.kubernetes.control_plane import CHART, ControlPlane
from lab.kubernetes.mock_kubelet import MockKubelet, run_mock_kubelet
from lab.ports import free_port

pytestmark = pytest.mark.timeout(600, func_only=True)

SAVE = {
    "name": "acme.io/save",
    "exec": ["sh", "-c", 'echo "cannot save $EVICTION_POD"; exit 3'],
    "selector": {"matchLabels": {"app": "redis"}},
}
SCRIPTS = {
    "extraVolumes": [{"name": "scripts", "configMap": {"name": "scripts"}}],
    "extraVolumeMounts": [{"name": "scripts", "mountPath": "/scripts"}],
}


def own(kind: str) -> dict[str, Any]:
    owner = {"apiVersion": "apps/v1", "kind": kind, "name": "a", "uid": "1", "controller": True}
    return {"ownerReferences": [owner]}


def probe(release: Release, kind: str) -> str:
    """Return the probe's error, or `passed`."""
    result = release.execute(*release.containers["evictd"][f"{kind}Probe"]["exec"]["command"])
    return result.stderr if result.returncode else "passed"


def check_readiness(release: Release, kubelet: MockKubelet) -> None:
    run_openssl("req -x509 -nodes -subj /CN=n1 -keyout n1.key -out n1.crt", release.directory)
    kubelet.tls.load_cert_chain(release.directory / "n1.crt", release.directory / "n1.key")
    release.start("evictd")
    wait("the startup probe passes", lambda: probe(release, "startup") == "passed")
    assert "no connection to the broker" in probe(release, "readiness")

    release.start("broker")
    wait("the TLS error", lambda: "CERTIFICATE_VERIFY_FAILED" in probe(release, "readiness"))
    assert probe(release, "liveness") == "passed"
    findings = json.loads(release.execute("evictd", "doctor", "-ojson").stdout)
    (remedy,) = (item["remedy"] for item in findings if item["check"] == "sources")
    for text in (remedy, probe(release, "readiness")):
        assert "serverTLSBootstrap" in text
        assert "kubelet.insecureSkipTlsVerify" in text
        assert "empty kubelet.url" in text

    kubelet.tls.load_cert_chain(release.cluster.certificate, release.cluster.key)
    wait("the pod is ready", lambda: probe(release, "readiness") == "passed")


def check_failed_exec(release: Release) -> None:
    release.wait_for_responder(SAVE["name"])
    uid = release.create_pod("redis")
    release.request("redis", uid)
    wait("the Event", lambda: "ResponderFailed" in release.list_events(uid))
    warnings = release.kubectl("get", "events", "--field-selector=type=Warning")
    assert "sh exited with 3: cannot save redis" in warnings
    wait("the pod terminates", lambda: release.is_terminating("redis"))
    release.remove_pod("redis")
    release.wait_for("evictionrequests/redis", "PodDeleted")


def check_drain(release: Release) -> None:
    scratch = [{"name": "scratch", "emptyDir": {"medium": "Memory"}}]
    release.create_pod("bare")
    release.create_pod("cache", own("ReplicaSet"), volumes=scratch)
    release.create_pod("dns", own("ReplicaSet"), priorityClassName="system-cluster-critical")
    release.create_pod("agent", own("DaemonSet"), volumes=scratch)

    def drain(*flags: str) -> tuple[int, dict[str, str], str]:
        result = release.execute("evictd", "drain", "--node", release.name, "-ojson", *flags)
        items = json.loads(result.stdout)["workloads"]
        return result.returncode, {x["pod"]["name"]: x["state"] for x in items}, result.stderr

    blocked = {"bare": "Blocked", "cache": "Blocked", "agent": "Skipped"}
    wait("the plan", lambda: drain("--dry-run")[:2] == (0, {**blocked, "dns": "Planned"}))
    code, states, errors = drain()
    assert (code, states) == (1, {**blocked, "dns": "Canceled"})
    assert f"--force is needed for {release.name}/bare;" in errors
    assert f"--delete-emptydir-data is needed for {release.name}/cache\n" in errors
    assert not any(map(release.is_terminating, states))

    flags = ("--force", "--delete-emptydir-data", "--ignore-daemonsets")
    with ThreadPoolExecutor() as threads:
        result = threads.submit(drain, *flags, "--timeout=150s")
        for name in ("bare", "cache", "dns"):
            wait(f"{name} terminates", partial(release.is_terminating, name))
            release.remove_pod(name)
        code, states, errors = result.result()
    evicted = dict.fromkeys(("bare", "cache", "dns"), "Evicted")
    assert (code, states) == (0, {**evicted, "agent": "Skipped"})
    assert "bare: no controller would recreate it" in errors


def test_node_from_installation_to_drain(control_plane: ControlPlane, tmp_path: Path) -> None:
    release = Release(control_plane, tmp_path)
    with run_mock_kubelet(control_plane, release.name) as kubelet, ExitStack() as stack:
        kubelet.register()
        stack.callback(release.kill)
        release.install(
            {
                "config": {"mode": "act", "responders": [SAVE], "sources": {"intervalSeconds": 1}},
                "allowExec": True,
                "kubelet": {"url": kubelet.url},
                "broker": {"port": free_port()},
                **SCRIPTS,
            }
        )
        volumes = {item["name"]: item for item in release.template["spec"]["volumes"]}
        mounts = release.containers["evictd"]["volumeMounts"]
        mounted = {item["mountPath"]: volumes[item["name"]] for item in mounts}
        assert mounted["/tmp"]["emptyDir"] == {"medium": "Memory", "sizeLimit": "32Mi"}  # noqa: S108
        assert mounted["/scripts"]["configMap"]["name"] == "scripts"
        check_readiness(release, kubelet)
        check_failed_exec(release)
        check_drain(release)


def test_exec_needs_its_option(control_plane: ControlPlane) -> None:
    assert "pods/exec" not in control_plane.run("helm", "template", CHART)
    values = json.dumps({"config": {"responders": [SAVE]}})
    with pytest.raises(AssertionError, match=r"acme\.io/save uses exec; set allowExec=true"):
        control_plane.run("helm", "template", CHART, "-f-", stdin=values)


@pytest.mark.parametrize("mode", ["observe", "act"])
@pytest.mark.parametrize("is_serving", [False, True])
def test_native_rights_need_mode_act_and_their_option(
    control_plane: ControlPlane, mode: str, is_serving: bool
) -> None:
    values = json.dumps({"config": {"mode": mode}, "nativeResponders": is_serving})
    rendered = control_plane.run("helm", "template", CHART, "-f-", stdin=values)
    assert ("lifecycle.k8s.io" in rendered) == (mode == "act")
    assert ("args: [withdraw-native]" in rendered) == (mode == "act")
    assert ("resources: [evictions/status]" in rendered) == (mode == "act" and is_serving)


def test_token_comes_from_a_secret(control_plane: ControlPlane) -> None:
    rendered = control_plane.run("helm", "template", CHART, "--set=tokenSecret=dashboard")
    assert 'secret: {secretName: "dashboard"}' in rendered
    assert "{tokenFile: /etc/evictd-token/token}" in rendered
    assert "mountPath: /etc/evictd-token," in rendered


def test_invalid_taint_key_is_refused(control_plane: ControlPlane) -> None:
    with pytest.raises(AssertionError, match="taintKey: expected a key"):
        control_plane.run("helm", "template", CHART, "--set=taintKey=acme.io/full:NoSchedule")
