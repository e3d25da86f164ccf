"""`evictd kubelet rank` on the responses of a kubelet 1.34 under memory pressure."""

import json
import re
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml
from click.testing import CliRunner, Result

from evictd.core.errors import InputError
from evictd.interfaces.cli.commands import evictd
from evictd_schemas import Decision

DUMPS = Path(__file__).parents[3] / "fixtures" / "kubelet_dumps"
KUBELET_ORDER = ["low-over", "besteffort", "big-over-little", "high-over", "critical", "low-within"]
"""The ranking that the kubelet logged."""
PLUGIN = {"apiVersion": "client.authentication.k8s.io/v1", "command": "false"}


class Dumps:
    """Editable copies of the responses. Setting one to None omits its option."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.summary, self.pods, self.config = (
            json.loads((DUMPS / f"{name}.json").read_text())
            for name in ("summary", "pods", "configz")
        )

    def find_pod(self, name: str) -> Any:
        return next(item for item in self.pods["items"] if item["metadata"]["name"] == name)

    def run(self, *options: str, encoding: str = "utf-8") -> Result:
        for name in ("summary", "pods", "config"):
            if (content := getattr(self, name)) is not None:
                (self._directory / name).write_text(json.dumps(content), encoding)
                options += (f"--{name}={self._directory / name}",)
        return CliRunner().invoke(evictd, ["kubelet", "rank", *options], catch_exceptions=False)

    def decide(self, *options: str) -> Decision:
        return msgspec.json.decode(self.run("-ojson", *options).stdout, type=Decision)


@pytest.fixture
def dumps(tmp_path: Path) -> Dumps:
    return Dumps(tmp_path)


@pytest.mark.parametrize(("threshold", "action"), [("1500Mi", "Evict"), ("100Mi", "None")])
def test_ranking_matches_the_kubelet(dumps: Dumps, threshold: str, action: str) -> None:
    dumps.config["kubeletconfig"]["evictionHard"] = {"memory.available": threshold}
    decision = dumps.decide()
    assert (decision.node, decision.action) == ("n1", action)
    assert [row.pod.name for row in decision.ranking] == KUBELET_ORDER


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_table_explains_the_victim(dumps: Dumps, encoding: str) -> None:
    result = dumps.run(encoding=encoding)
    assert "default/low-over uses 10.8Mi more than its 5Mi request" in result.stdout
    assert result.stderr == ""


def test_only_the_kubelets_exemptions_apply(dumps: Dumps) -> None:
    dumps.find_pod("low-over")["metadata"] |= {
        "uid": "f" * 32,
        "annotations": {"kubernetes.io/config.source": "file"},
    }
    dumps.find_pod("besteffort")["metadata"]["ownerReferences"] = [
        {"kind": "DaemonSet", "controller": True}
    ]
    dumps.find_pod("high-over")["spec"]["nodeName"] = "n2"
    dumps.find_pod("low-within")["status"]["phase"] = "Succeeded"
    assert dumps.run("-oname").stdout.split() == ["default/besteffort", "default/big-over-little"]
    assert dumps.decide().ranking[0].verdict == "Critical"


def test_storage_limits_precede_pressure(dumps: Dumps) -> None:
    dumps.find_pod("high-over")["spec"]["containers"][0]["resources"]["limits"] = {
        "ephemeral-storage": "1Ki"
    }
    assert [row.pod.name for row in dumps.decide().ranking] == ["high-over"]
    table = dumps.run().stdout
    assert "would evict now: default/high-over" in table
    assert (
        re.findall(r"(\S+) +Next", table)
        == dumps.run("-oname").stdout.split()
        == ["default/high-over"]
    )
    assert "Next" not in dumps.run("--signal=memory").stdout


def test_pod_list_may_be_yaml(dumps, tmp_path):
    expected = dumps.run().stdout
    (tmp_path / "pods.yaml").write_text(yaml.safe_dump(dumps.pods))
    dumps.pods = None
    assert dumps.run(f"--pods={tmp_path}/pods.yaml").stdout == expected


@pytest.mark.parametrize(("fields", "is_first"), [({}, True), ({"pvcRef": {"name": "a"}}, False)])
def test_without_a_pod_list_only_ephemeral_volumes_count(dumps, fields, is_first):
    dumps.pods = None
    last = dumps.run("--signal=disk", "-oname").stdout.split()[-1]
    (entry,) = (
        item for item in dumps.summary["pods"] if last.endswith(f"/{item['podRef']['name']}")
    )
    entry["volume"] = [{"name": "scratch", "usedBytes": 60 << 30, **fields}]
    entry["ephemeral-storage"] = {"usedBytes": 61 << 30}
    assert (dumps.run("--signal=disk", "-oname").stdout.split()[0] == last) is is_first


@pytest.mark.parametrize(
    ("free_gib", "text"),
    [(4, "11Gi must be freed, including the minimum reclaim of 10%"), (8, "continue, until 7Gi")],
)
def test_minimum_reclaim_counts(dumps, free_gib, text):
    dumps.config = {"kubelet-arg": ["max-pods=200"]}
    node = dumps.summary["node"]
    for disk in (node["fs"], *node["runtime"].values()):
        disk |= {"capacityBytes": 100 << 30, "availableBytes": free_gib << 30}
    assert text in dumps.run().stdout


def test_disk_pressure_reclaims_first(dumps: Dumps) -> None:
    dumps.config["kubeletconfig"]["evictionHard"] = {"nodefs.available": "99%"}
    assert dumps.decide().action == "Reclaim"
    assert dumps.decide("--signal=memory").signal == "memory.available"


def test_negative_maximum_grace_period_of_a_running_kubelet_is_accepted(dumps: Dumps) -> None:
    dumps.config["kubeletconfig"]["evictionMaxPodGracePeriod"] = -1
    assert dumps.decide().action == "Evict"


SOFT_CONFIG = {
    "kind": "KubeletConfiguration",
    "evictionHard": {"memory.available": "1Mi"},
    "evictionSoft": {"memory.available": "1500Mi"},
    "evictionSoftGracePeriod": {"memory.available": "2m"},
}


@pytest.mark.parametrize("seconds", [-1, 0, 60])
def test_grace_period_warning_follows_the_file(dumps: Dumps, seconds: int) -> None:
    dumps.config = SOFT_CONFIG | {"evictionMaxPodGracePeriod": seconds}
    assert ("evictionMaxPodGracePeriod" in dumps.run().stderr) == (seconds == 0)


def test_time_below_a_soft_threshold_is_unknown(dumps: Dumps) -> None:
    dumps.config = SOFT_CONFIG
    assert "An eviction for memory.available may be due" in dumps.run().stdout
    assert dumps.decide().reason.endswith("grace period of 2m, and the elapsed time is unknown")


@pytest.mark.parametrize(
    "signal", ["memory.available", "nodefs.available", "nodefs.inodesFree", "pid.available"]
)
def test_usage_outside_the_candidates_is_pointed_out(dumps: Dumps, signal: str) -> None:
    dumps.summary["node"]["rlimit"] |= {"maxpid": 10_000, "curproc": 5_000}
    dumps.config["kubeletconfig"]["evictionHard"] = {signal: "99.99%"}
    assert "usage is elsewhere" in dumps.run().stdout


@pytest.mark.parametrize(("deficit", "is_shown"), [(0, False), (5 << 20, False), (1 << 30, True)])
def test_deficit_is_compared_with_all_candidates(
    dumps: Dumps, deficit: int, is_shown: bool
) -> None:
    for pod in dumps.summary["pods"]:
        pod["memory"]["workingSetBytes"] = 1 << 20
    threshold = dumps.summary["node"]["memory"]["availableBytes"] + deficit
    dumps.config["kubeletconfig"]["evictionHard"] = {"memory.available": str(threshold)}
    lines = [line for line in dumps.run().stdout.splitlines() if "elsewhere" in line]
    amounts = "1Gi must be freed, but all candidates together hold 5Mi."
    assert lines == [f"{amounts} The other usage is elsewhere."] * is_shown


def test_missing_priorities_cause_a_warning(dumps: Dumps) -> None:
    del dumps.find_pod("high-over")["spec"]["priority"]
    assert "priorities are missing for default/high-over" in dumps.run().stderr
    dumps.pods["items"] = None
    assert "not in the pod list" in dumps.run().stderr
    dumps.pods = None
    assert "priorities and requests are missing" in dumps.run().stderr


@pytest.mark.parametrize(
    ("user", "cause"),
    [({"auth-provider": {"name": "oidc"}}, "auth-provider"), ({"exec": PLUGIN}, "exited with 1")],
)
def test_failed_login_points_to_the_dumps(tmp_path: Path, user: Any, cause: str) -> None:
    config = {
        "clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:1"}}],
        "users": [{"name": "u", "user": user}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
    }
    (tmp_path / "config").write_text(json.dumps(config))
    options = ("--node=n1", f"--kubeconfig={tmp_path}/config", "--context=x")
    message = str(CliRunner().invoke(evictd, ["kubelet", "rank", *options]).exception)
    assert cause in message
    assert "kubectl get --raw /api/v1/nodes/n1/proxy/stats/summary >summary.json" in message


def test_errors_name_the_file(dumps: Dumps) -> None:
    dumps.find_pod("low-over")["metadata"]["name"] = "a b"
    with pytest.raises(InputError, match="pods: 'a b' is not a Kubernetes name"):
        dumps.run()
    dumps.pods["items"][1]["spec"]["overhead"] = {"memory": "1 GB"}
    with pytest.raises(InputError, match=r"pods: items\[1\]: memory: '1 GB'"):
        dumps.run()
    dumps.summary = dumps.pods
    with pytest.raises(InputError, match=r"summary: .*proxy/stats/summary"):
        dumps.run()


def test_another_dump_is_not_taken_for_a_default_configuration(dumps: Dumps) -> None:
    dumps.config = dumps.summary
    with pytest.raises(InputError, match="config"):
        dumps.run()
    for other in (dumps.pods, {"kind": "Status", "code": 403}, {}):
        dumps.config = other
        assert "has no eviction settings" in dumps.run().stderr


@pytest.mark.parametrize(
    ("config", "options"),
    [
        ({"kubelet-arg": ["max-pods=200"]}, ()),
        ({"kubelet-arg": ["max-pods=200"]}, ("--signal=inodes",)),
        ({"kubeletconfig": {"evictionHard": {"nodefs.available": "5%"}}}, ()),
        ({"kubeletconfig": {"evictionHard": {"memory.available": "0%"}}}, ()),
        ({"kubeletconfig": {"evictionHard": {"memory.available": "1Gi"}}}, ("--signal=pids",)),
    ],
)
def test_signal_without_a_threshold_has_no_next_pod(
    dumps: Dumps, config: Any, options: tuple[str, ...]
) -> None:
    dumps.config = config
    dumps.summary["node"]["memory"]["availableBytes"] = 60 << 20
    decision, table = dumps.decide(*options), dumps.run(*options).stdout
    assert f"no threshold for {decision.signal}, so it never evicts" in decision.reason
    assert (decision.reason in table, "Next" in table) == (True, False)


@pytest.mark.parametrize(("percent", "has_pressure"), [(8, False), (4, True)])
def test_k3s_has_disk_pressure_below_five_percent(
    dumps: Dumps, percent: int, has_pressure: bool
) -> None:
    dumps.config = {"kubelet-arg": ["max-pods=200"]}
    disk = dumps.summary["node"]["fs"]
    disk["availableBytes"] = disk["capacityBytes"] * percent // 100
    table = dumps.run("--signal=disk").stdout
    assert ("DiskPressure" in table, "no threshold" in table) == (has_pressure, False)


@pytest.mark.parametrize("option", ["summary", "pods", "config"])
@pytest.mark.parametrize("text", ["items: [a\nb: c", "items: \x01", "items: 2026-13-45"])
def test_yaml_errors_name_the_file(dumps: Dumps, tmp_path: Path, option: str, text: str) -> None:
    setattr(dumps, option, None)
    (tmp_path / "broken.yaml").write_text(f"evictionHard: 1\n{text}")
    with pytest.raises(InputError, match=r"broken\.yaml") as raised:
        dumps.run(f"--{option}={tmp_path}/broken.yaml")
    assert "<unicode string>" not in str(raised.value)


def test_usage_error_asks_only_for_the_summary(dumps: Dumps) -> None:
    dumps.summary = None
    assert "--summary FILE; --pods and --config are optional" in dumps.run().stderr
