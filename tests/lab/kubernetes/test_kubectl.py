"""The Helm chart and its custom resources, driven by real `helm` and `kubectl`.

No kubelet runs the DaemonSet, so its containers run as processes, with the commands, environment,
files and service account that the chart installed.
"""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml
from tests.lab.helm_release import DRAIN, WITH_RESPONDER, Release, wait

from lab.kubernetes.control_plane import CHART, RBAC, ControlPlane, Namespace
from lab.kubernetes.mock_kubelet import run_mock_kubelet
from lab.ports import free_port

pytestmark = pytest.mark.timeout(600, func_only=True)

FLUSH = "acme.io/flush"


@pytest.fixture(scope="module")
def release(
    control_plane: ControlPlane, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Release]:
    created = Release(control_plane, tmp_path_factory.mktemp("release"))
    control_plane.call("POST", "/api/v1/nodes", {"metadata": {"name": created.name}})
    hook = {
        "name": FLUSH,
        "command": ["sh", "-c", "echo flushed; sleep 1"],
        "selector": {"matchLabels": {"app": "web"}},
        "priority": 2000,
    }
    with run_mock_kubelet(control_plane, created.name) as kubelet, ExitStack() as stack:
        stack.callback(created.kill)
        created.install(
            {
                "config": {"mode": "act", "responders": [hook], "sources": {"intervalSeconds": 1}},
                "kubelet": {
                    "url": f"https://$(HOST_IP):{kubelet.server_port}",
                    "ca": control_plane.certificate.read_text(),
                },
                "broker": {"port": free_port()},
            }
        )
        created.start("broker", "evictd")
        probe = created.containers["evictd"]["startupProbe"]["exec"]["command"]
        wait("the startup probe passes", lambda: created.execute(*probe).returncode == 0)
        # The startup probe passes without a broker, which commands such as `reload` need.
        ready = created.containers["evictd"]["readinessProbe"]["exec"]["command"]
        wait("the readiness probe passes", lambda: created.execute(*ready).returncode == 0)
        yield created
    assert "crashed" not in (created.directory / "evictd.log").read_text()


def test_request_passes_responders_and_a_budget(release: Release) -> None:
    release.wait_for_responder(FLUSH)
    uid = release.create_pod("web", WITH_RESPONDER)
    budget = release.create_budget("web", 1)
    release.request("web", uid)
    eviction = release.wait_for_eviction("web")
    assert DRAIN in release.kubectl("get", "evictions.evictd.io", "-l", f"{DRAIN}=responder")
    explain = ("explain", "evictionrequests.spec", "--api-version=evictd.io/v1alpha1")
    assert "requester" in release.kubectl(*explain)
    release.report(eviction, "heartbeatTime", message="draining")
    wait(
        "the controller has the heartbeat",
        lambda: "draining" in release.execute("evictd", "get", "evictions", "-ojson").stdout,
    )
    release.report(eviction, "heartbeatTime", message="almost drained")
    release.report(eviction, "completionTime", message="drained")

    release.wait_for(eviction, "HTTP 429")
    assert "DisruptionBudget" in release.kubectl("get", eviction)
    assert [item["state"] for item in release.read_status(eviction)["targetResponders"]] == [
        "Completed",
        "Completed",
        "Active",
    ]
    assert not release.is_terminating("web")
    release.cluster.call("PATCH", budget, {"spec": {"minAvailable": 0}})
    wait("the pod terminates", lambda: release.is_terminating("web"))
    release.remove_pod("web")
    release.kubectl(
        "wait",
        "--for=condition=TargetEvicted",
        "--timeout=120s",
        "evictionrequests.evictd.io/web",
        eviction,
    )
    assert release.kubectl("get", "evreq/web", eviction).count("TargetEvicted") == 2
    wait("the last Event", lambda: "Evicted" in release.list_events(uid))
    assert release.list_events(uid) == [
        "Evicted",
        "EvictionBlocked",
        "EvictionRequested",
        "ResponderActive",
        "ResponderActive",
    ]


def test_withdrawal_by_intent_and_by_deletion(release: Release) -> None:
    uid = release.create_pod("cache", WITH_RESPONDER)
    release.request("cache", uid)
    first = release.wait_for_eviction("cache")
    release.request("cache", uid, intent="Withdrawn")
    release.wait_for("evictionrequests/cache", "CanceledDueToNoRequesters")
    assert release.read_status("evictionrequests/cache")["observedGeneration"] == 2
    release.request("cache", uid)
    second = release.wait_for_eviction("cache", first)
    release.kubectl("delete", "evreq/cache")
    release.wait_for(second, "CanceledDueToNoRequesters")
    assert not release.is_terminating("cache")


def test_end_of_a_blocked_pod_completes_the_responder_and_a_late_edit_is_observed(release):
    uid = release.create_pod("blocked")
    release.create_budget("blocked", 1)
    release.request("blocked", uid)
    eviction = release.wait_for_eviction("blocked")
    release.wait_for(eviction, "attempts=2")

    release.remove_pod("blocked")
    release.wait_for("evictionrequests/blocked", "PodDeleted")
    release.wait_for(eviction, "PodDeleted")
    assert release.read_status(eviction)["targetResponders"][-1]["state"] == "Completed"

    release.request("blocked", uid, intent="Withdrawn")
    wait(
        "the edit is observed",
        lambda: release.read_status("evictionrequests/blocked")["observedGeneration"] == 2,
    )


def test_recreated_pod_is_left_alone(release: Release) -> None:
    uid = release.create_pod("db-0", WITH_RESPONDER)
    release.request("db-0", uid)
    eviction = release.wait_for_eviction("db-0")
    release.remove_pod("db-0")
    replacement = release.create_pod("db-0")
    release.report(eviction, "completionTime")
    release.wait_for("evictionrequests/db-0", "PodDeleted")
    assert not release.is_terminating("db-0")
    assert release.list_events(replacement) == []


def test_requests_are_confined(release: Release) -> None:
    release.request("remote", release.create_pod("remote", nodeName="another-node"))
    uid, other = release.create_pod("secret"), Namespace(release.cluster)
    release.request("secret", uid, "-n", other.name)
    with pytest.raises(AssertionError, match="reserved; use your own domain"):
        release.request("secret", uid, requester="evictd.io/node-pressure")
    release.request("secret", uid, type="Hard")
    release.wait_for("evictionrequests/secret", "not in hardRequesters")
    release.kubectl(
        "wait", "-n", other.name, "--for=condition=Failed", "--timeout=120s", "evreq/secret"
    )
    message = f"Target pod not found. Node {release.name} lists no pods in namespace {other.name}."
    assert release.kubectl("get", "-n", other.name, "evreq", "-owide").rstrip().endswith(message)
    assert not release.is_terminating("secret")
    assert release.read_status("evictionrequests/remote") == {}


def test_reload_admits_a_hard_requester(release: Release) -> None:
    file = Path(release.environment["EVICTD_CONFIG"])
    installed = file.read_text()
    try:
        settings = yaml.safe_load(installed) | {"hardRequesters": ["acme.io/admin"]}
        file.write_text(json.dumps(settings))
        assert "hardRequesters" in release.execute("evictd", "reload").stdout
        release.request("urgent", release.create_pod("urgent"), type="Hard")
        wait("the pod is evicted", lambda: release.is_terminating("urgent"))
        release.remove_pod("urgent")
    finally:
        file.write_text(installed)
        assert release.execute("evictd", "reload").returncode == 0


def test_eviction_survives_restarts(release: Release) -> None:
    for pod in ("queue", "kept"):
        release.request(pod, release.create_pod(pod, WITH_RESPONDER))
    lost, lost_kept = map(release.wait_for_eviction, ("queue", "kept"))
    release.terminate()
    release.start("broker", "evictd")
    eviction, kept = (
        release.wait_for_eviction("queue", lost),
        release.wait_for_eviction("kept", lost_kept),
    )

    release.kill()
    release.kubectl("delete", "evreq/kept")
    release.start("broker", "evictd")
    release.wait_for(kept, "CanceledDueToNoRequesters")
    with release.cluster.outage():
        release.kill("broker")
        release.start("broker")
    wait(
        "the request is republished",
        lambda: "kubernetes:queue" in release.execute("evictd", "get", "requests").stdout,
    )
    release.report(eviction, "completionTime")
    release.wait_for(eviction, "marked for deletion")
    wait("the lost Eviction is deleted", lambda: release.read_status(lost) == "Failure")

    release.kill("evictd")
    release.remove_pod("queue")
    release.start("evictd")
    release.wait_for("evictionrequests/queue", "PodDeleted")
    release.wait_for(eviction, "PodDeleted")
    posts = [
        item
        for item in release.cluster.audit(release.name)
        if item["requestURI"].endswith("/queue/eviction")
    ]
    assert len(posts) == 1
    assert not release.is_terminating("kept")


def test_requests_end_although_the_journal_is_lost(release: Release) -> None:
    for pod in ("deleted", "replaced"):
        release.request(pod, release.create_pod(pod))
    uid = release.create_pod("withdrawn", WITH_RESPONDER)
    release.request("withdrawn", uid)
    release.wait_for_eviction("withdrawn")
    release.request("withdrawn", uid, intent="Withdrawn")
    release.wait_for("evictionrequests/withdrawn", "CanceledDueToNoRequesters")
    for pod in ("deleted", "replaced"):
        release.wait_for(release.wait_for_eviction(pod), "marked for deletion")

    release.terminate()
    release.request("unserved", release.create_pod("unserved"))
    for pod in ("deleted", "replaced", "withdrawn", "unserved"):
        release.remove_pod(pod)
    release.create_pod("replaced")
    release.start("broker", "evictd")

    release.wait_for("evictionrequests/unserved", "Target pod not found")
    for pod in ("deleted", "replaced"):
        release.wait_for(f"evictionrequests/{pod}", "PodDeleted")
    assert "CanceledDueToNoRequesters" in release.kubectl("get", "evreq/withdrawn")
    assert not release.is_terminating("replaced")


def test_requests_of_a_deleted_node_end(release: Release) -> None:
    cluster = release.cluster
    claims = {
        "running": {"node": "deleted"},
        "claimed": {"node": "deleted"},
        "draining": {"node": "deleted", "eviction": "draining"},
    }
    for pod, status in claims.items():
        release.request(pod, release.create_pod(pod, nodeName="deleted"))
        path = f"{release.resources}/evictionrequests/{pod}/status"
        request = cluster.call("PATCH", path, {"status": status})
    eviction = {
        "apiVersion": "evictd.io/v1alpha1",
        "kind": "Eviction",
        "metadata": {"name": "draining", "labels": {"evictd.io/node": "deleted"}},
        "spec": {"target": request["spec"]["target"]},
    }
    cluster.call("POST", f"{release.resources}/evictions", eviction)
    release.remove_pod("claimed")
    release.remove_pod("draining")

    release.wait_for("evictionrequests/draining", "PodDeleted")
    assert cluster.request("GET", f"{release.resources}/evictions/draining")[0] == 404
    release.wait_for("evictionrequests/claimed", "Target pod not found")
    wait(
        "the running pod was looked up",
        lambda: any("/pods/running" in item["requestURI"] for item in cluster.audit(release.name)),
    )
    assert release.read_status("evictionrequests/running") == claims["running"]


def test_rejected_report_becomes_a_warning(release: Release) -> None:
    uid = release.create_pod("early", WITH_RESPONDER)
    release.request("early", uid)
    eviction = release.wait_for_eviction("early")
    ahead = datetime.now(UTC) + timedelta(seconds=45)
    release.report(eviction, "completionTime", completionTime=f"{ahead:%FT%TZ}")

    wait("the Event", lambda: "ReportRejected" in release.list_events(uid))
    warnings = release.kubectl("events", "--for=pod/early", "--types=Warning")
    assert f"{DRAIN}: completionTime: must not be more than 30 s in the future" in warnings

    wait("the report has become valid", lambda: release.is_terminating("early"))
    assert release.list_events(uid).count("ReportRejected") == 1
    release.remove_pod("early")


def test_failing_adapter_is_an_open_problem(release: Release) -> None:
    def read_status() -> str:
        return " ".join(release.execute("evictd", "status").stdout.split())

    role = f"{RBAC}/clusterroles/evictd"
    rules = release.cluster.call("GET", role)["rules"]
    reduced = [rule for rule in rules if rule["resources"] != ["evictionrequests"]]
    release.cluster.call("PATCH", role, {"rules": reduced})
    try:
        release.kill("evictd")  # An open watch keeps its permission.
        release.start("evictd")
        wait("the problem opens", lambda: "cannot list evictionrequests: HTTP 403" in read_status())
        assert release.execute("evictd", "status", "--check").returncode == 1
        probe = release.containers["evictd"]["livenessProbe"]["exec"]["command"]
        assert release.execute(*probe).returncode == 0
    finally:
        release.cluster.call("PATCH", role, {"rules": rules})
    wait("the problem ends", lambda: release.execute("evictd", "status", "--check").returncode == 0)


def test_chart_is_healthy_and_restricted(release: Release) -> None:
    release.wait_for_responder(FLUSH)
    cluster = release.cluster
    cluster.run("helm", "lint", "--strict", CHART)
    defaults = cluster.run("helm", "template", CHART)
    assert "pods/eviction" not in defaults
    assert "nodes/proxy" not in defaults
    assert "nodes/proxy" in cluster.run("helm", "template", CHART, "--set=kubelet.url=")
    restricted = Namespace(cluster)
    cluster.call(
        "PATCH",
        restricted.path,
        {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}},
    )
    restricted.create_pod("evictd", **release.template["spec"])
    for container in release.containers.values():
        assert release.execute(*container["livenessProbe"]["exec"]["command"]).returncode == 0
    doctor = release.execute("evictd", "doctor")
    assert doctor.returncode == 0, doctor.stdout
    reads = [
        item["requestURI"] for item in cluster.audit(release.name) if "/pods?" in item["requestURI"]
    ]
    assert reads
    assert all(f"spec.nodeName%3D{release.name}" in uri for uri in reads)


def test_cluster_without_the_native_api_is_not_asked_for_it(release: Release) -> None:
    """Kubernetes 1.34 drops a pod's `evictionResponders`."""
    uid = release.create_pod("native", evictionResponders=[{"name": DRAIN, "priority": 5000}])
    release.request("native", uid)
    wait("the pod terminates", lambda: release.is_terminating("native"))
    release.remove_pod("native")

    paths = [item["requestURI"] for item in release.cluster.audit(release.name)]
    assert f"{release.path}/pods/native/eviction" in paths
    assert not [path for path in paths if "lifecycle.k8s.io" in path]
    assert "native responders" not in (release.directory / "evictd.log").read_text()
    for command in ("status", "doctor"):
        assert "native responders" not in release.execute("evictd", command).stdout


def test_drain_suggests_cordoning_the_node(release: Release) -> None:
    release.create_pod("drained")
    command = ("evictd", "drain", "--dry-run", "--node", release.name)
    wait("the hint", lambda: f"kubectl cordon {release.name}" in release.execute(*command).stderr)
