"""Loading kubelet settings from unit files, shell variables and argument lists."""

import msgspec
import pytest

from evictd.config import ConfigurationError, load_text

FORMS = {
    "one per line": "--eviction-hard=memory.available<5%\n--eviction-max-pod-grace-period=30\n",
    "without dashes": "eviction-hard: memory.available<5%\neviction-max-pod-grace-period: 30\n",
    "shell variable": (
        "# for the service\n"
        "KUBELET_EXTRA_ARGS=--v=2 --eviction-hard=memory.available<5% "
        "--eviction-max-pod-grace-period=30 --node-ip=10.0.0.1\n"
    ),
    "quoted for a shell": (
        "--eviction-hard='memory.available<5%' --eviction-max-pod-grace-period \"30\"\n"
    ),
    "two uses of one flag": (
        "--eviction-hard=memory.available<4% --eviction-hard=memory.available<5% \\\n"
        "--eviction-max-pod-grace-period=30\n"
    ),
    "K3s": (
        "kubelet-arg:\n- eviction-hard=memory.available<5%\n- 'max-pods=10'\n"
        "- '--eviction-max-pod-grace-period=30'\n"
    ),
    "OpenShift arguments": (
        "kubeletArguments:\n  eviction-hard: [memory.available<5%]\n"
        "  eviction-max-pod-grace-period: ['30']\n"
    ),
    "KubeletConfiguration": (
        "kind: KubeletConfiguration\nevictionHard: {memory.available: 5%}\n"
        "evictionMaxPodGracePeriod: 30\nclusterDomain: cluster.local\n"
    ),
}
UNIT = (
    "[Service]\nEnvironment=A=b\nExecStart=/usr/bin/kubelet --config /etc/k.yaml \\\n"
    "  --eviction-hard memory.available<5% --eviction-max-pod-grace-period=30\nRestart=always\n"
)


@pytest.mark.parametrize("form", FORMS)
def test_all_formats_give_the_same_settings(form: str) -> None:
    assert load_settings(FORMS[form]) == {
        "profile": "kubelet",
        "evictionHard": {"memory.available": "5%"},
        "evictionMaxPodGracePeriod": 30,
    }


def test_unit_file_requires_kubelet_option() -> None:
    assert load_settings(UNIT, kubelet=True)["evictionHard"] == {"memory.available": "5%"}
    with pytest.raises(ConfigurationError, match="invalid YAML"):
        load_text(UNIT, "f")


def test_error_in_command_line_has_exact_column() -> None:
    with pytest.raises(ConfigurationError) as caught:
        load_text("ARGS=--v=2 --eviction-hard=memory.available<five,nodefs.availabl<5%", "f")
    assert str(caught.value).splitlines() == [
        (
            "f:1:45: evictionHard.memory.available: 'five' is not a valid quantity; use a"
            " value such as 500Mi or 2G"
        ),
        ("f:1:50: evictionHard.nodefs.availabl: unknown key; did you mean nodefs.available?"),
    ]


def load_settings(text: str, *, kubelet: bool = False) -> dict[str, object]:
    values: dict[str, object] = msgspec.to_builtins(
        load_text(text, "f", kubelet=kubelet).configuration
    )
    return values
