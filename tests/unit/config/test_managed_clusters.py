"""The node configuration files of GKE and EKS give the thresholds that their nodes use."""

import base64
import textwrap
from typing import Any

import msgspec
import pytest

from evictd.config import ConfigurationError, load_text

GKE = """\
kubeletConfig:
  cpuManagerPolicy: static
  evictionSoft: {memoryAvailable: 500Mi, nodefsAvailable: 20%, nodefsInodesFree: 11%}
  evictionSoftGracePeriod: {memoryAvailable: 30s, nodefsAvailable: 1m, nodefsInodesFree: 2m}
  evictionMinimumReclaim: {imagefsAvailable: 1%, imagefsInodesFree: 2%, pidAvailable: 3%}
  evictionMaxPodGracePeriodSeconds: 60
linuxConfig:
  sysctl: {vm.swappiness: '10'}
"""
NODEADM = {"memory.available": "100Mi", "nodefs.available": "10%", "nodefs.inodesFree": "5%"}


def node_config(kubelet: str) -> str:
    return (
        f"---\napiVersion: node.eks.aws/v1alpha1\nkind: NodeConfig\nspec:\n  kubelet: {kubelet}\n"
    )


def user_data(*parts: tuple[str, str]) -> str:
    body = "".join(f"--B\nContent-Type: {kind}\n\n{text}\n" for kind, text in parts)
    return f'MIME-Version: 1.0\nContent-Type: multipart/mixed; boundary="B"\n\n{body}--B--\n'


def nest(prefix: str, text: str) -> str:
    return prefix + textwrap.indent(text, " " * 6)


def settings(text: str, *, kubelet: bool = False) -> dict[str, Any]:
    configuration = load_text(text, "f", kubelet=kubelet).configuration
    assert configuration.profile == "kubelet"
    return {
        name: {key: item for key, item in value.items() if item}
        if isinstance(value, dict)
        else value
        for name, value in msgspec.to_builtins(configuration).items()
    }


EKS = "application/node.eks.aws"
FIRST = node_config(
    "{config: {maxPods: 9, evictionHard: {memory.available: 1Gi, pid.available: 9%}}}"
)
SECOND = node_config("{config: {evictionHard: {memory.available: 300Mi}}, flags: [--v=2]}")
MIME = user_data((EKS, FIRST), ("text/x-shellscript", "#!/bin/bash\necho 'é'"), (EKS, SECOND))


@pytest.mark.parametrize(
    ("text", "kubelet"),
    [
        pytest.param(GKE, False, id="node system configuration"),
        pytest.param(GKE, True, id="forced"),
        pytest.param(nest("name: pool\nconfig:\n", GKE), True, id="node pool"),
        pytest.param(
            nest("kind: ComputeClass\nspec:\n  priorities:\n  - nodeSystemConfig:\n", GKE),
            False,
            id="ComputeClass",
        ),
    ],
)
def test_gke_names_are_converted(text: str, kubelet: bool) -> None:
    found = settings(text, kubelet=kubelet)
    signals = ("memory.available", "nodefs.available", "nodefs.inodesFree")
    assert found["evictionSoft"] == dict(zip(signals, ("500Mi", "20%", "11%"), strict=True))
    assert found["evictionSoftGracePeriod"] == dict(zip(signals, ("30s", "1m", "2m"), strict=True))
    assert found["evictionMinimumReclaim"] == {
        "imagefs.available": "1%",
        "imagefs.inodesFree": "2%",
        "pid.available": "3%",
    }
    assert found["evictionMaxPodGracePeriod"] == 60


@pytest.mark.parametrize("kubelet", [False, True])
@pytest.mark.parametrize(
    "text",
    [
        pytest.param(FIRST + SECOND, id="stream"),
        pytest.param((FIRST + SECOND).replace("kind: NodeConfig\n", ""), id="without kind"),
        pytest.param(MIME, id="user data"),
        pytest.param(MIME.replace("\n", "\r\n"), id="CRLF"),
        pytest.param(nest("kind: EC2NodeClass\nspec:\n  userData: |\n", MIME), id="embedded"),
        pytest.param(
            user_data(
                (EKS, FIRST),
                (
                    f"{EKS}\nContent-Transfer-Encoding: base64",
                    base64.b64encode(SECOND.encode()).decode(),
                ),
            ),
            id="base64",
        ),
    ],
)
def test_node_configs_merge_into_nodeadm_defaults(text: str, kubelet: bool) -> None:
    expected = NODEADM | {"memory.available": "300Mi", "pid.available": "9%"}
    assert settings(text, kubelet=kubelet)["evictionHard"] == expected


def test_node_config_without_eviction_settings_has_nodeadm_defaults() -> None:
    assert settings(node_config("{config: {maxPods: 9}}"))["evictionHard"] == NODEADM


def test_flags_of_all_node_configs_override_fields() -> None:
    text = node_config("{flags: [--eviction-hard=memory.available<2Gi]}") + SECOND
    assert settings(text)["evictionHard"] == {"memory.available": "2Gi"}


def test_bootstrap_script_in_user_data_is_read() -> None:
    script = "/etc/eks/bootstrap.sh a --kubelet-extra-args '--eviction-hard=memory.available<2Gi'"
    found = settings(user_data(("text/x-shellscript", script)))
    assert found["evictionHard"] == {"memory.available": "2Gi"}


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        pytest.param(GKE.replace("500Mi", "lots"), "f:3:35", id="GKE value"),
        pytest.param(GKE.replace("pidAvailable", "pidAvalable"), "f:5:73", id="GKE key"),
        pytest.param(nest("kind: KubeletConfig\nspec:\n", GKE), "f:5:24", id="OpenShift"),
        pytest.param(SECOND.replace("config", "confg"), "f:5:21", id="misspelt section"),
        pytest.param(MIME.replace("300Mi", "lots"), "f:25:55", id="line in user data"),
        pytest.param(MIME.replace('"B"', '"C"'), "invalid MIME", id="wrong boundary"),
        pytest.param(user_data(("text/plain", SECOND)), "f:11:22", id="wrong media type"),
    ],
)
def test_mistake_is_reported_with_its_location(text: str, problem: str) -> None:
    with pytest.raises(ConfigurationError, match=problem):
        load_text(text, "f")
