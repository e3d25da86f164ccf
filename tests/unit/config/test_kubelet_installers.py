"""Kubelet settings as installers write them are either used or rejected with their location."""

import json
from pathlib import Path
from typing import Any

import msgspec
import pytest

from evictd.config import ConfigurationError, load, load_text

FIXTURES = Path(__file__).parents[2] / "fixtures" / "kubelet"
VALUE = "memory.available<900Mi,nodefs.available<7%"
HARD = {"memory.available": "900Mi", "nodefs.available": "7%"}
FLAG = f"eviction-hard={VALUE}"
FIELD = '"evictionHard": {"memory.available": "900Mi", "nodefs.available": "7%"}'
KIND = "kind: KubeletConfiguration\n"
KUBEADM = "kind: InitConfiguration\nnodeRegistration:\n  kubeletExtraArgs:\n"
UNIT = "[Unit]\nDescription=The node's agent\n[Service]\n"

RECOGNIZED = {
    "Talos fields": f"machine: {{kubelet: {{extraConfig: {{{FIELD}}}}}}}\n---\nkind: Other\n",
    "Talos flags": f"machine:\n kubelet:\n  extraArgs:\n   eviction-hard: {VALUE}\n",
    "kops": (
        f"kind: Cluster\nspec:\n kubelet:\n  evictionHard: {VALUE}\n"
        "  enforceNodeAllocatable: pods,kube-reserved\n"
        " kubeControllerManager: {podEvictionTimeout: 1m}\n"
    ),
    "K3s appended": f"kubelet-arg: [max-pods=9]\nkubelet-arg+:\n- --{FLAG}\n",
    "kubeadm v1beta3": f"{KUBEADM}    eviction-hard: {VALUE}\n",
    "kubeadm v1beta4": f"{KUBEADM}  - name: eviction-hard\n    value: {VALUE}\n",
    "kubeadm stream": f"---\nkind: KubeProxyConfiguration\nmode: ipvs\n---\n{KIND}{FIELD}\n---\n",
    "kubeadm ConfigMap": f"kind: ConfigMap\ndata:\n  kubelet: |\n    {KIND}    {FIELD}\n",
    "configz": f'{{"kubeletconfig":{{"maxPods":110,{FIELD}}}}}',
    "anchor": f"{KIND}base: &base {{{FIELD}}}\n<<: *base\n",
    "environment file": f'A=b\nKUBELET_KUBEADM_ARGS="--v=2 --{FLAG}" # tuned\n',
    "appended variable": f'A="--{FLAG}"\nexport A="$A --v=2"\n',
    "reassigned variable": f"A=--eviction-hard=pid.available<5\nA=--{FLAG}\n",
    "shell escapes": "kubelet --" + FLAG.replace("<", "\\<"),
    "spaces in a single flag": FLAG.replace(",", ", "),
    "K3s installer": f'cat install | INSTALL_K3S_EXEC="server --kubelet-arg {FLAG}" sh -\n',
}
FORCED = {
    "escaped percent sign": f"{UNIT}ExecStart=kubelet --{FLAG}%\n",
    "comment in a command": f"{UNIT}ExecStart=kubelet \\\n# --eviction-soft=x \\\n --{FLAG}\\\n -v",
    "replaced command": f"{UNIT}ExecStart=k --eviction-soft=x\nExecStart=\nExecStart=k --{FLAG}\n",
    "unit drop-in": f'{UNIT}Environment="A=b" "ARGS=--v=2 --eviction-hard=\\"{VALUE}\\""\n',
    "unit variable": f'{UNIT}Environment="H={VALUE}"\nExecStart=k --eviction-hard=${{H}} $MORE\n',
    "K3s unit": f"{UNIT}ExecStart=k3s \\\n\t'--kubelet-arg' \\\n\t'{FLAG}' \\\n\n",
    "shell in a unit": f"{UNIT}ExecStart=/bin/sh -c 'exec kubelet \"--{FLAG}\"'\n",
    "container arguments": f"command:\n- kubelet\n- --eviction-hard\n- {VALUE}\n",
}
REJECTED = {
    "unknown section": (f"machine:\n kubelet:\n  extraConfg:\n   {FIELD}\n", "f:4:4"),
    "indented too far": (f"{KIND}logging:\n  {FIELD}\n", "f:3:3"),
    "misspelt field": (f"{KIND}evicitonHard:\n  memory.available: 1Gi\n", "f:3:3"),
    "misspelt K3s key": (f"kubelet-args:\n- {FLAG}\n", "f:2:3"),
    "value split by YAML": (f"kubelet-arg: [{FLAG}]\n", "f:1:52"),
    "TOML": ('[settings.kubernetes.eviction-hard]\n"memory.available" = "5%"\n', "f:1:1"),
    "missing continuation": (f"{UNIT}ExecStart=kubelet\n --{FLAG}\n", "f:5:4"),
    "unused variable": (f"{UNIT}Environment=A=--{FLAG}\nExecStart=kubelet $B\n", "f:4:17"),
    "undefined variable": ("kubelet --eviction-hard=$HARD", "f:1:25"),
    "missing value": ("kubelet --eviction-hard --v=2", "f:1:11"),
    "missing file": ("kubelet-arg: config=absent.yaml", "f:1:21"),
    "missing directory": ("kubelet-arg: config-dir=absent", "f:1:25"),
    "two kubelets": (f"kubelet: {{{FIELD}}}\nmasterKubelet: {{evictionHard: {{}}}}", "f:2:17"),
    "exponential variable": ("A=x\n" + "A=$A$A\n" * 40, "f:21:1"),
}


def load_files(directory: Path, files: dict[str, str]) -> Any:
    """Write the files and return the settings of the first."""
    for name, text in files.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)
    return msgspec.to_builtins(load(directory / next(iter(files)), kubelet=True).configuration)


@pytest.mark.parametrize("name", sorted(path.name for path in FIXTURES.iterdir()))
def test_installer_file_sets_memory_threshold(name: str) -> None:
    hard = load(FIXTURES / name, kubelet=True).configuration.eviction_hard
    assert msgspec.to_builtins(hard)["memory.available"] == "900Mi"


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("form", RECOGNIZED | FORCED)
def test_form_is_read(form: str, newline: str) -> None:
    text = (RECOGNIZED | FORCED)[form].replace("\n", newline)
    configuration = load_text(text, "f", kubelet=True).configuration
    assert msgspec.to_builtins(configuration.eviction_hard) == HARD
    assert load_text(text, "f", kubelet=form in FORCED).configuration == configuration


@pytest.mark.parametrize("form", REJECTED)
def test_unread_setting_is_an_error_with_its_location(form: str) -> None:
    text, location = REJECTED[form]
    with pytest.raises(ConfigurationError) as caught:
        load_text(text, "f", kubelet=True)
    assert str(caught.value.problems[0].location) == location


def test_flags_override_configuration_file(tmp_path: Path) -> None:
    files = {
        "unit": f"{UNIT}EnvironmentFile=-env\nEnvironment=A=\nExecStart=kubelet $A --config c\n",
        "env": f"A=--{FLAG} --enforce-node-allocatable= --local-storage-capacity-isolation=false",
        "c": (
            f"{KIND}evictionHard: {{pid.available: 5%}}\nevictionMaxPodGracePeriod: 9\n"
            "mergeDefaultEvictionSettings: true\n"
        ),
    }
    assert load_files(tmp_path, files) == {
        "profile": "kubelet",
        "evictionHard": HARD,
        "evictionMaxPodGracePeriod": 9,
        "enforceNodeAllocatable": (),
        "localStorageCapacityIsolation": False,
    }


@pytest.mark.parametrize("base", ["", "evictionHard: {nodefs.available: 1%}"])
def test_drop_ins_patch_configuration_file_in_name_order(tmp_path: Path, base: str) -> None:
    files = {
        "flags": "--config=c --config-dir=d",
        "c": KIND + base,
        "d/20.conf": KIND + "evictionHard: {memory.available: 900Mi, pid.available: null}",
        "d/10.conf": KIND + "evictionHard: {nodefs.available: 7%, pid.available: 5%}",
        "d/30.bak": KIND + "evictionHard: {memory.available: 1Gi}",
    }
    settings = load_files(tmp_path, files)
    assert settings["evictionHard"] == HARD
    assert settings.get("mergeDefaultEvictionSettings", False) is (not base)


def test_circular_reference_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="refer to itself"):
        load_files(tmp_path, {"a": "kubelet-arg: config=a"})


def test_missing_file_is_a_warning_if_flags_replace_its_hard_thresholds() -> None:
    loaded = load_text(f"kubelet --config=absent --{FLAG}", "f")
    assert str(loaded.warnings[0]).startswith("f:1:18: absent: no such file")


def test_empty_flag_disables_hard_thresholds() -> None:
    loaded = load_text("kubelet --eviction-hard= --v=2", "f")
    assert msgspec.to_builtins(loaded.configuration.eviction_hard) == {}


def test_file_without_settings_gives_a_warning() -> None:
    (warning,) = load_text("kubeletArguments: {max-pods: [9]}", "f").warnings
    assert "has no eviction settings" in warning.text


def test_workload_named_kubelet_does_not_select_kubelet_profile() -> None:
    assert load_text("workloads: {kubelet: {protect: true}}", "f").configuration.profile is None


K3S_HARD = {"imagefs.available": "5%", "nodefs.available": "5%"}


@pytest.mark.parametrize(
    ("source", "text"),
    [
        ("f", "kubelet-arg: [max-pods=200, image-gc-high-threshold=90]"),
        ("f", "kubelet-arg+: max-pods=200"),
        ("f", "write-kubeconfig-mode: '0644'"),
        ("/etc/rancher/rke2/config.yaml", "token: secret"),
        ("f", f"{UNIT}ExecStart=/usr/local/bin/k3s \\\n  server\n"),
        ("f", 'INSTALL_K3S_EXEC="server --kubelet-arg max-pods=9" sh install'),
    ],
)
def test_k3s_starts_from_its_own_defaults(source: str, text: str) -> None:
    loaded = load_text(text, source, kubelet=True)
    settings = msgspec.to_builtins(loaded.configuration)
    assert settings["evictionHard"] == K3S_HARD
    assert settings["evictionMinimumReclaim"] == dict.fromkeys(K3S_HARD, "10%")
    (warning,) = (item for item in loaded.warnings if "imageGC" not in str(item))
    assert "never evicts for memory" in warning.text


def test_k3s_defaults_are_patched_by_a_file_and_replaced_by_a_flag(tmp_path: Path) -> None:
    patched = load_files(tmp_path, {"a": "kubelet-arg: config=c", "c": KIND + FIELD})
    assert patched["evictionHard"] == K3S_HARD | HARD
    replaced = load_files(tmp_path, {"a": f"kubelet-arg: {FLAG}"})
    assert replaced["evictionHard"] == HARD
    assert replaced["evictionMinimumReclaim"] == {"nodefs.available": "10%"}


K3D = "apiVersion: k3d.io/v1alpha5\nkind: Simple\n"


def list_k3d_arguments(*arguments):
    items = [{"arg": f"--kubelet-arg={flag}", "nodeFilters": [nodes]} for flag, nodes in arguments]
    return f"{K3D}options: {json.dumps({'k3s': {'extraArgs': items}})}"


def test_k3d_arguments_for_the_same_nodes_are_read_together():
    hard = ("eviction-hard=nodefs.available<2%", "agent:*")
    reclaim = "eviction-minimum-reclaim=nodefs.available=3%"
    loaded = load_text(list_k3d_arguments(hard, (reclaim, "agent:*")), "f", kubelet=True)
    assert loaded.configuration.eviction_hard.nodefs_available == "2%"
    assert loaded.configuration.eviction_minimum_reclaim.nodefs_available == "3%"

    with pytest.raises(ConfigurationError, match="these kubelet settings differ"):
        load_text(list_k3d_arguments(hard, (reclaim, "server:*")), "f", kubelet=True)


def test_k3d_file_without_flags_has_the_defaults_of_k3s():
    hard = load_text(K3D, "f", kubelet=True).configuration.eviction_hard
    assert (hard.memory_available, hard.nodefs_available) == (None, "5%")


def test_k3s_file_is_warned_only_about_the_defaults_of_k3s():
    loaded = load_text("kubelet-arg: [eviction-hard=nodefs.available<2%]", "f", kubelet=True)
    assert "disables the default thresholds imagefs.available 5%;" in str(loaded.warnings)
