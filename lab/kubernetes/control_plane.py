"""A private Kubernetes control plane on loopback: etcd, API server and disruption controller.

There is no kubelet, so tests set the status of pods and finish their deletion. They also bind them,
unless they call `start_scheduling`.
"""

import fcntl
import json
import secrets
import ssl
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

from lab.paths import ROOT
from lab.ports import free_port
from lab.worker_processes import until

VERSION = "1.34.3"
PREFIX = Path(f"/var/tmp/evictd-kubernetes-{VERSION}")  # noqa: S108  # owned by root
PROGRAMS = PREFIX / "bin"
CHART = str(ROOT / "deploy/helm/evictd")
INSTALL_SECONDS = 900
TIMEOUT_SECONDS = 240
RBAC = "/apis/rbac.authorization.k8s.io/v1"
PERMISSIONS = {
    "pods": ["get", "list", "watch"],
    "pods/eviction": ["create"],
    "nodes/stats": ["get"],
    "nodes/configz": ["get"],
}
"""What docs/deployments/kubernetes.md says that evictd needs."""


def install() -> None:
    """Install Kubernetes, etcd and Helm from conda-forge, unless they are cached."""
    with Path(f"{PREFIX}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (PREFIX / "complete").exists():
            packages = [f"kubernetes-{part}={VERSION}" for part in ("server", "node", "client")]
            options = ("--yes", "--quiet", "--override-channels", "--channel=conda-forge")
            subprocess.run(
                [
                    "micromamba",
                    "create",
                    *options,
                    "-p",
                    PREFIX,
                    *packages,
                    "etcd",
                    "kubernetes-helm",
                ],
                check=True,
                timeout=INSTALL_SECONDS,
            )
            (PREFIX / "complete").touch()


class ControlPlane:
    """`kubeconfig` logs in as an administrator. One self-signed certificate serves all uses."""

    def __init__(self, directory: Path, addresses: Sequence[str] = ()) -> None:
        self.directory = directory
        self.port, self._etcd_port, self._peer_port = free_port(), free_port(), free_port()
        self.certificate, self.key = directory / "tls.crt", directory / "tls.key"
        self.token = secrets.token_hex()
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        names = ",".join(f"IP:{address}" for address in ("127.0.0.1", *addresses))
        subprocess.run(
            [
                *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"),
                *("-subj", "/O=system:masters/CN=lab", "-addext", f"subjectAltName={names}"),
                *("-keyout", self.key, "-out", self.certificate),
            ],
            check=True,
            capture_output=True,
        )
        self._tls = ssl.create_default_context(cafile=self.certificate)
        (directory / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        rules = [{"level": "Request", "userGroups": ["system:serviceaccounts"]}]
        policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules}
        (directory / "audit.json").write_text(json.dumps(policy))
        self.kubeconfig = self.write_kubeconfig("admin", self.token)

    def start(self) -> None:
        self._spawn(
            "etcd",
            "--data-dir=etcd",
            f"--listen-client-urls=http://127.0.0.1:{self._etcd_port}",
            f"--advertise-client-urls=http://127.0.0.1:{self._etcd_port}",
            f"--listen-peer-urls=http://127.0.0.1:{self._peer_port}",
        )
        self._start_api_server()

    def stop(self) -> None:
        self._kill(*self._processes)

    def start_scheduling(self) -> None:
        """Add the scheduler, the workload controllers and the garbage collector.

        The collector discovers resources only every 30 s, so install custom resources first.
        """
        self._kill("kube-controller-manager")
        controllers = "--controllers=disruption,deployment,replicaset,job,garbagecollector"
        self._spawn_client("kube-controller-manager", controllers)
        self._spawn_client("kube-scheduler")

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Kill the API server, and start it again at the end of the block."""
        self._kill("kube-controller-manager", "kube-apiserver")
        try:
            yield
        finally:
            self._start_api_server()

    def request(
        self, method: str, path: str, body: Any = None, token: str | None = None
    ) -> tuple[int, bytes]:
        """Return a response's status code and body. PATCH is a merge patch."""
        headers = {
            "Authorization": f"Bearer {token or self.token}",
            "Content-Type": f"application/{'merge-patch+json' if method == 'PATCH' else 'json'}",
        }
        with closing(
            HTTPSConnection("127.0.0.1", self.port, context=self._tls, timeout=TIMEOUT_SECONDS)
        ) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read()

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Return the JSON response to a request that must succeed."""
        code, content = self.request(method, path, body)
        assert code < 300, f"{method} {path}: {code} {content!r}"
        return json.loads(content)

    def run(self, program: str, *arguments: str, stdin: str = "") -> str:
        """Run `kubectl` or `helm` as the administrator, and return its output."""
        result = subprocess.run(
            [PROGRAMS / program, f"--kubeconfig={self.kubeconfig}", *arguments],
            env={"HOME": str(self.directory)},
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=TIMEOUT_SECONDS,
        )
        assert result.returncode == 0, f"{program} {arguments}: {result.stderr}"
        return result.stdout

    def write_kubeconfig(self, name: str, token: str, host: str = "127.0.0.1") -> Path:
        """Write `NAME.kubeconfig`, which reads its token from `NAME.token`."""
        (self.directory / f"{name}.token").write_text(token)
        cluster = {"server": f"https://{host}:{self.port}", "certificate-authority": "tls.crt"}
        config = {
            "current-context": "lab",
            "clusters": [{"name": "lab", "cluster": cluster}],
            "users": [{"name": "lab", "user": {"tokenFile": f"{name}.token"}}],
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
        }
        path = self.directory / f"{name}.kubeconfig"
        path.write_text(json.dumps(config))
        return path

    def log_in(self, namespace: str, account: str) -> Path:
        """Issue a new token for a service account, and return its kubeconfig."""
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
        token = self.call("POST", path, {"spec": {}})["status"]["token"]
        return self.write_kubeconfig(f"{namespace}-{account}", token)

    def is_allowed(self, token: str, verb: str, resource: str) -> bool:
        plural, _, subresource = resource.partition("/")
        attributes = {"verb": verb, "resource": plural, "subresource": subresource}
        path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
        code, content = self.request(
            "POST", path, {"spec": {"resourceAttributes": attributes}}, token
        )
        return code == 201 and bool(json.loads(content)["status"]["allowed"])

    def audit(self, namespace: str, stage: str = "RequestReceived") -> list[Any]:
        """Return the audit events caused by the service accounts of a namespace."""
        events = map(json.loads, (self.directory / "audit.log").read_text().split("\n")[:-1])
        group = f"system:serviceaccounts:{namespace}"
        return [
            item for item in events if item["stage"] == stage and group in item["user"]["groups"]
        ]

    def _start_api_server(self) -> None:
        self._spawn(
            "kube-apiserver",
            f"--etcd-servers=http://127.0.0.1:{self._etcd_port}",
            *("--bind-address=127.0.0.1", f"--secure-port={self.port}", "--permit-address-sharing"),
            *("--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"),
            *("--tls-cert-file=tls.crt", "--tls-private-key-file=tls.key"),
            *("--kubelet-client-certificate=tls.crt", "--kubelet-client-key=tls.key"),
            "--kubelet-preferred-address-types=InternalIP",
            *("--token-auth-file=tokens.csv", "--authorization-mode=RBAC"),
            *("--service-account-key-file=tls.key", "--service-account-signing-key-file=tls.key"),
            *("--service-account-issuer=lab", "--service-cluster-ip-range=10.96.0.0/24"),
            *("--audit-policy-file=audit.json", "--audit-log-path=audit.log"),
            "--disable-admission-plugins=ServiceAccount",
        )
        until("the API server is ready", self._is_ready, TIMEOUT_SECONDS, 0.2)
        self._spawn_client("kube-controller-manager", "--controllers=disruption")

    def _spawn_client(self, program: str, *arguments: str) -> None:
        common = (f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self._spawn(program, *common, *arguments)

    def _is_ready(self) -> bool:
        for name, process in self._processes.items():
            assert process.poll() is None, (self.directory / f"{name}.log").read_text()[-2000:]
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError, HTTPException:
            return False

    def _spawn(self, program: str, *arguments: str) -> None:
        with (self.directory / f"{program}.log").open("ab") as log:
            self._processes[program] = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", PROGRAMS / program, *arguments],
                cwd=self.directory,
                env={},
                stdout=log,
                stderr=log,
            )

    def _kill(self, *programs: str) -> None:
        for program in programs:
            process = self._processes.pop(program)
            process.kill()
            process.wait(TIMEOUT_SECONDS)


@contextmanager
def run_control_plane(directory: Path, addresses: Sequence[str] = ()) -> Iterator[ControlPlane]:
    """Run a control plane whose certificate is also valid for `addresses`."""
    install()
    cluster = ControlPlane(directory, addresses)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()


class Namespace:
    """A new namespace whose pods are bound to a node of the same name."""

    def __init__(self, cluster: ControlPlane) -> None:
        self.cluster = cluster
        self.name = f"lab-{secrets.token_hex(4)}"
        self.path = f"/api/v1/namespaces/{self.name}"
        cluster.call("POST", "/api/v1/namespaces", {"metadata": {"name": self.name}})

    def create_account(self, permissions: Mapping[str, Sequence[str]] = PERMISSIONS) -> Path:
        """Create the service account `evictd` with verbs by resource; return its kubeconfig."""
        call, metadata = self.cluster.call, {"name": self.name}
        call("POST", f"{self.path}/serviceaccounts", {"metadata": {"name": "evictd"}})
        call("POST", f"{RBAC}/clusterroles", {"metadata": metadata})
        binding = {
            "metadata": metadata,
            "roleRef": {"kind": "ClusterRole", "name": self.name},
            "subjects": [{"kind": "ServiceAccount", "name": "evictd", "namespace": self.name}],
        }
        call("POST", f"{RBAC}/clusterrolebindings", binding)
        kubeconfig = self.cluster.log_in(self.name, "evictd")
        self.grant(permissions)
        return kubeconfig

    def grant(self, permissions: Mapping[str, Sequence[str]]) -> None:
        """Replace the account's permissions, and wait until they are granted."""
        rules = [
            {"apiGroups": [""], "resources": [name], "verbs": verbs}
            for name, verbs in permissions.items()
        ]
        self.cluster.call("PATCH", f"{RBAC}/clusterroles/{self.name}", {"rules": rules})
        token = (self.cluster.directory / f"{self.name}-evictd.token").read_text()
        pairs = [(verb, resource) for resource, verbs in permissions.items() for verb in verbs]
        until("RBAC applies", lambda: all(self.cluster.is_allowed(token, *pair) for pair in pairs))

    def create_pod(self, name: str, metadata: Mapping[str, Any] | None = None, **spec: Any) -> str:
        """Create a running, ready pod with the label `app=NAME`, and return its UID."""
        pod = {
            "metadata": {"name": name, "labels": {"app": name}, **(metadata or {})},
            "spec": {
                "nodeName": self.name,
                "containers": [{"name": "main", "image": "app"}],
                **spec,
            },
        }
        uid: str = self.cluster.call("POST", f"{self.path}/pods", pod)["metadata"]["uid"]
        self.set_status(name, phase="Running", conditions=[{"type": "Ready", "status": "True"}])
        return uid

    def set_status(self, name: str, **status: Any) -> None:
        self.cluster.call("PATCH", f"{self.path}/pods/{name}/status", {"status": status})

    def get_pod(self, name: str) -> Any:
        return self.cluster.call("GET", f"{self.path}/pods/{name}")

    def is_terminating(self, name: str) -> bool:
        return "deletionTimestamp" in self.get_pod(name)["metadata"]

    def remove_pod(self, name: str) -> None:
        """Delete the Pod object, as a kubelet does once the containers have exited."""
        self.cluster.call("DELETE", f"{self.path}/pods/{name}?gracePeriodSeconds=0")

    def create_budget(self, app: str, minimum_available: int) -> str:
        """Create a PodDisruptionBudget, wait until it counts a healthy pod, and return its path."""
        budgets = f"/apis/policy/v1/namespaces/{self.name}/poddisruptionbudgets"
        spec = {"minAvailable": minimum_available, "selector": {"matchLabels": {"app": app}}}
        budget = self.cluster.call(
            "POST", budgets, {"metadata": {"generateName": app}, "spec": spec}
        )
        path = f"{budgets}/{budget['metadata']['name']}"
        until(
            "the budget is evaluated",
            lambda: self.cluster.call("GET", path)["status"]["currentHealthy"],
            TIMEOUT_SECONDS,
            0.1,
        )
        return path
