"""Units that are always protected, and units that are left to the container runtime."""

from pathlib import Path

import anyio
import pytest
from tests.unit.runtimes.systemd.systemd_double import SystemdDouble, make_runtime, select_units

from evictd.core.effects import StopResult
from evictd.core.workloads.host_processes import BROKERS
from evictd.runtimes.systemd import protected_units


@pytest.fixture
def host(tmp_path: Path) -> SystemdDouble:
    return SystemdDouble(tmp_path)


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("ssh.service", protected_units.LOGIN),
        ("sshd@3-10.0.0.1:22.service", protected_units.LOGIN),
        ("user@1000.service", protected_units.LOGIN),
        ("session-4.scope", protected_units.LOGIN),
        ("systemd-logind.service", protected_units.SYSTEM),
        ("init.scope", protected_units.SYSTEM),
        ("dbus-broker.service", protected_units.BUS),
        ("NetworkManager.service", protected_units.NETWORK),
        ("networking.service", protected_units.NETWORK),
        ("systemd-networkd.service", protected_units.SYSTEM),
        ("wpa_supplicant@wlan0.service", protected_units.NETWORK),
        ("ModemManager.service", protected_units.NETWORK),
        ("docker.service", protected_units.ENGINE),
        ("containerd.service", protected_units.ENGINE),
        ("podman.service", protected_units.ENGINE),
        ("k3s-agent.service", protected_units.ENGINE),
        ("kubelet.service", protected_units.ENGINE),
        ("balena.service", protected_units.ENGINE),
        ("evictd.service", protected_units.EVICTD),
        ("guardian.service", protected_units.EVICTD),
        ("mosquitto.service", protected_units.BROKER),
    ],
)
async def test_essential_units_are_protected_even_if_selected(
    host: SystemdDouble, name: str, reason: str
) -> None:
    await host.unit(name)
    systemd = make_runtime(host, own_units=BROKERS)
    listing = await systemd.list()
    (found,) = listing.workloads
    assert found.pod.protected
    assert found.pod.annotations == {"evictd.io/protected": reason}
    assert listing.problems == (
        f"Some configured systemd units are watched, but never stopped: {name} ({reason})",
    )
    outcome = await systemd.stop(found.reference, 0)
    assert outcome.result is StopResult.REFUSED
    assert outcome.why == f"the unit is protected: {reason}"
    assert await host.state(name) == "active"


@pytest.mark.parametrize("name", ["user.slice", "user-1000.slice", "system.slice", "-.slice"])
async def test_system_slices_are_protected(host: SystemdDouble, name: str) -> None:
    await host.unit(name, SliceOf="web.service")
    await host.unit("web.service")
    systemd = make_runtime(host, select_units(slices=(name,)))
    (found,) = (await systemd.list()).workloads
    assert found.pod.protected
    assert (await systemd.stop(found.reference, 0)).result is StopResult.REFUSED
    assert await host.state("web.service") == "active"


@pytest.mark.parametrize(
    "name", ["web.service", "podman-web.service", "machine-learning.service", "network-probe.scope"]
)
def test_similar_names_are_not_protected(name: str) -> None:
    assert protected_units.check_names((name,)) is None


async def test_container_scopes_are_not_listed(host: SystemdDouble) -> None:
    for name in (f"docker-{'a' * 64}.scope", f"libpod-{'b' * 64}.scope", "run-r1.scope"):
        await host.unit(name)
    listing = await make_runtime(host).list()
    assert [item.pod.name for item in listing.workloads] == ["run-r1.scope"]
    assert listing.problems == ()


async def test_unit_wrapping_a_container_is_listed_only_without_an_engine(
    host: SystemdDouble,
) -> None:
    await host.unit("web.service")
    inside = host.cgroup_path / "system.slice" / "web.service" / "libpod-payload-1"
    await anyio.Path(inside).mkdir()
    beside = await make_runtime(host, engine_listed=True).list()
    assert beside.workloads == ()
    assert beside.problems == (
        "web.service is watched as a container of podman, not as a systemd unit",
    )
    alone = await make_runtime(host).list()
    assert [item.pod.name for item in alone.workloads] == ["web.service"]
