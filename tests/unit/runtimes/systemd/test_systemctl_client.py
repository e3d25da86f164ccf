"""The systemd `Manager` against a fake `systemctl` process, and parsing of recorded output."""

from pathlib import Path

import anyio
import pytest
from tests.unit.runtimes.runtime_contract import killed_after
from tests.unit.runtimes.systemd.systemd_double import SystemdDouble
from tests.waiting import until

from evictd.core.effects import StartResult, StopOutcome, StopResult
from evictd.core.errors import HostError, PeerError
from evictd.runtimes.systemd import Manager, Systemctl, exits, protected_units, systemctl_client
from evictd.runtimes.systemd.systemctl_client import build_environment
from evictd.runtimes.systemd.units import StopSet, check_unit_name, parse_timespan, parse_units

FIXTURES = Path(__file__).parents[3] / "fixtures" / "systemd"


@pytest.fixture
def host(tmp_path: Path) -> SystemdDouble:
    return SystemdDouble(tmp_path)


async def test_available_requires_booted_and_responsive_systemd(
    host: SystemdDouble,
) -> None:
    assert await host.manager.available()
    assert not await Manager(host.systemctl, host.root).available()
    assert not await Manager(Systemctl("/no/such/program"), host.run_path).available()
    await host.set_fault("refuse", "Failed to connect to bus: Host is down\n")
    assert not await host.manager.available()


async def test_many_units_and_patterns_are_shown_in_one_call(host: SystemdDouble) -> None:
    for name in ("web.service", "batch-1.service", "batch-2.service"):
        await host.unit(name)
    shown = await host.manager.show(("web.service", "batch-*.service", "other.service"))
    assert [(unit.id, unit.load_state) for unit in shown] == [
        ("web.service", "loaded"),
        ("batch-1.service", "loaded"),
        ("batch-2.service", "loaded"),
        ("other.service", "not-found"),
    ]
    assert len(await host.calls()) == 1


async def test_stop_is_confirmed(host: SystemdDouble) -> None:
    await host.unit("web.service", TriggeredBy="web.socket")
    outcome = await host.manager.stop("web.service", None)
    why = "stopped by systemd; web.socket may start it again"
    assert outcome == StopOutcome(result=StopResult.GONE, why=why)
    assert await host.state("web.service") == "inactive"
    assert [call.split()[0] for call in await host.calls()] == ["show", "stop", "show"]


async def test_unit_is_killed_after_grace_period(host: SystemdDouble) -> None:
    await host.unit("web.service", DEAF="yes")
    outcome = await host.manager.stop("web.service", 1)
    assert outcome.result is StopResult.GONE
    assert outcome.why.startswith("stopped by systemd, ")
    assert killed_after(outcome, 1)
    assert "kill --signal=SIGKILL -- web.service" in await host.calls()


async def test_stop_job_begins_before_sigkill(
    host: SystemdDouble,
) -> None:
    """`Restart=` would restart a unit that is merely killed."""
    await host.unit("web.service", DEAF="yes")
    slow = anyio.Path(host.root / "slow-stop")
    await slow.touch()
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(host.manager.stop, "web.service", 0)
        await until(lambda: has_polled_after_stop(host, 3))
        assert "kill" not in await subcommands(host)
        await slow.unlink()
    assert "kill" in await subcommands(host)
    assert await host.state("web.service") == "failed"


async def has_polled_after_stop(host: SystemdDouble, count: int) -> bool:
    commands = await subcommands(host)
    return "stop" in commands and commands[commands.index("stop") :].count("show") >= count


async def subcommands(host: SystemdDouble) -> list[str]:
    return [call.split()[0] for call in await host.calls()]


@pytest.mark.parametrize("name", ["ssh.service", "systemd-journald.service", "docker.service"])
async def test_protected_unit_is_refused(host: SystemdDouble, name: str) -> None:
    await host.unit(name)
    outcome = await host.manager.stop(name, 0)
    assert outcome.result is StopResult.REFUSED
    assert outcome.why.startswith("the unit is protected: ")
    assert await host.state(name) == "active"


async def test_alias_protects_unit(host: SystemdDouble) -> None:
    await host.unit("net.service", Names="net.service dbus-org.example.network.service")
    outcome = await host.manager.stop("net.service", 0)
    assert outcome.why == "the unit is protected: it provides D-Bus, polkit or udev"


async def test_refuse_manual_stop_is_respected(host: SystemdDouble) -> None:
    await host.unit("web.service", RefuseManualStop="yes")
    outcome = await host.manager.stop("web.service", 0)
    assert outcome.result is StopResult.REFUSED
    assert "RefuseManualStop" in outcome.why


async def test_caller_can_veto_stop(host: SystemdDouble) -> None:
    await host.unit("web.service")

    async def check(stop_set: StopSet) -> StopOutcome:
        return StopOutcome(result=StopResult.OTHER_UID, why=stop_set.unit.id)

    outcome = await host.manager.stop("web.service", 0, check)
    assert outcome == StopOutcome(result=StopResult.OTHER_UID, why="web.service")
    assert await host.state("web.service") == "active"


@pytest.mark.parametrize("name", ["web*.service", "4711", "-.mount", "a b.service", "--now.mount"])
async def test_invalid_unit_name_never_reaches_systemctl(host: SystemdDouble, name: str) -> None:
    assert (await host.manager.stop(name, 0)).result is StopResult.NOT_FOUND
    assert (await host.manager.start(name)).result is StartResult.NOT_FOUND
    assert await host.calls() == []


async def test_stop_of_inactive_unit_is_not_found(host: SystemdDouble) -> None:
    await host.unit("done.service", ActiveState="inactive", SubState="dead")
    await host.unit("once.service", SubState="exited")
    for name in ("done.service", "once.service", "never-made.service"):
        assert (await host.manager.stop(name, 0)).result is StopResult.NOT_FOUND


async def test_a_stopped_unit_is_started_again(host: SystemdDouble) -> None:
    await host.unit("web.service")
    await host.manager.stop("web.service", None)
    assert (await host.manager.start("web.service")).result is StartResult.STARTED
    assert (await host.manager.start("web.service")).result is StartResult.RUNNING


async def test_unsuccessful_start_reports_reason(host: SystemdDouble) -> None:
    await host.unit("masked.service", LoadState="masked", ActiveState="inactive")
    await host.unit("asked.service", RefuseManualStart="yes", ActiveState="inactive")
    await host.unit("broken.service", FAILS="yes", ActiveState="failed")
    outcomes = {
        name: await host.manager.start(f"{name}.service")
        for name in ("masked", "asked", "broken", "worker@7")
    }
    assert {name: (outcome.result, outcome.why) for name, outcome in outcomes.items()} == {
        "masked": (StartResult.REFUSED, "the unit is masked"),
        "asked": (StartResult.REFUSED, "the unit has RefuseManualStart=yes"),
        "broken": (StartResult.FAILED, "Job for broken.service failed."),
        "worker@7": (StartResult.NOT_FOUND, "the unit file of worker@7.service no longer exists"),
    }


async def test_hung_systemctl_times_out(
    host: SystemdDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemctl_client, "SYSTEMCTL_TIMEOUT_SECONDS", 0.3)
    await host.unit("web.service")
    await host.set_fault("hang")
    with anyio.fail_after(10):
        with pytest.raises(PeerError, match=r"systemctl show: no response within 0\.3 s"):
            await host.manager.show(("web.service",))
        outcome = await host.manager.stop("web.service", 0)
        started = await host.manager.start("web.service")
    assert (outcome.result, started.result) == (StopResult.FAILED, StartResult.FAILED)
    await host.recover()
    assert await host.state("web.service") == "active"


async def test_stop_fails_if_unit_survives_sigkill(
    host: SystemdDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemctl_client, "KILL_SECONDS", 0.5)
    await host.unit("web.service", DEAF="immortal")
    outcome = await host.manager.stop("web.service", 0)
    assert outcome.result is StopResult.FAILED
    assert outcome.why == "the unit is deactivating (stop-sigterm) after systemctl stop"


async def test_timed_out_start_succeeds_if_unit_is_running(
    host: SystemdDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The fake systemctl must start and activate the unit within this time, even on a busy host.
    monkeypatch.setattr(systemctl_client, "START_SECONDS", 6.0)
    await host.unit("slow.service", ActiveState="inactive", SubState="dead", FAILS="slow")
    outcome = await host.manager.start("slow.service")
    assert outcome.result is StartResult.STARTED


async def test_systemctl_error_text_is_reported(host: SystemdDouble) -> None:
    await host.unit("web.service")
    await host.set_fault("refuse", "Failed to list units:\n Connection reset by peer\n")
    with pytest.raises(PeerError, match="Failed to list units:; Connection reset by peer"):
        await host.manager.show(("web.service",))


async def test_garbage_output_yields_no_units(host: SystemdDouble) -> None:
    await host.unit("web.service")
    await host.set_fault("garbage", "Segmentation fault\n=\n\nId\n\n\x00=\x00\nNames=web.service\n")
    assert await host.manager.show(("web.service",)) == ()
    assert (await host.manager.stop("web.service", 0)).result is StopResult.NOT_FOUND


async def test_oversized_output_raises_peer_error(
    host: SystemdDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemctl_client, "OUTPUT_BYTES_MAX", 1000)
    await host.set_fault("garbage", "x" * 2000)
    with pytest.raises(PeerError, match="exceeds 1000 bytes"):
        await host.manager.show(("web.service",))


async def test_missing_systemctl_raises_host_error() -> None:
    with pytest.raises(HostError, match="no-such-program: cannot be run"):
        await Systemctl("no-such-program").run("show")


def test_systemctl_gets_minimal_environment() -> None:
    environment = build_environment(
        {"PATH": "/bin", "EVICTD_BROKERPASSWORD": "secret", "LANG": "de"}
    )
    assert environment["PATH"] == "/bin"
    assert environment["LC_ALL"] == "C"
    assert not {"EVICTD_BROKERPASSWORD", "LANG"} & set(environment)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("1min 30s", 90),
        ("500ms", 0.5),
        ("2h 1.5s", 7201.5),
        ("0", 0),
        ("infinity", None),
        ("", None),
        ("soon", None),
        ("5 s", None),
    ],
)
def test_timespans_are_parsed(text: str, seconds: float | None) -> None:
    assert parse_timespan(text) == seconds


def test_unset_and_unlimited_values_parse_as_none() -> None:
    shown = parse_units(
        "Id=a.service\nMemoryMin=0\nMemoryLow=18446744073709551615\nMemoryMax=infinity\n"
        "MainPID=0\nActiveEnterTimestamp=\n\nId=b.service\nMemoryLow=1048576\nMainPID=77\n"
    )
    (first, second) = shown
    assert (first.memory_min_bytes, first.memory_low_bytes, first.memory_max_bytes) == (None,) * 3
    assert (first.main_process_id, first.active_since) == (None, None)
    assert (second.memory_low_bytes, second.main_process_id) == (1 << 20, 77)


def test_recorded_systemd_257_output_is_parsed() -> None:
    shown = {unit.id: unit for unit in parse_units((FIXTURES / "show-257.txt").read_text())}
    assert {name: unit.runs for name, unit in shown.items()} == {
        "job.scope": True,
        "dbus.service": True,
        "-.slice": True,
        "user.slice": True,
        "nope.service": False,
        "systemd-journald.socket": False,
    }
    scope, bus, root = shown["job.scope"], shown["dbus.service"], shown["-.slice"]
    assert (scope.is_transient, scope.stop_seconds, scope.main_process_id) == (True, 90, None)
    assert (bus.main_process_id, bus.control_group) == (242, "/system.slice/dbus.service")
    assert bus.triggered_by == ("dbus.socket",)
    assert str(bus.active_since) == "2026-11-30 06:16:24+00:00"
    assert (root.invocation_id, root.active_monotonic) == ("", "7229340")
    assert {"system.slice", "user.slice", "init.scope"} <= root.contents
    assert shown["nope.service"].load_state == "not-found"


@pytest.mark.parametrize(
    "name",
    ["web.service", r"foo@bar\x2dbaz.service", "run-r12.scope", "batch.slice", "a:b_c.service"],
)
def test_valid_unit_names_are_accepted(name: str) -> None:
    assert check_unit_name(name) is None


def test_every_pattern_of_the_table_has_a_reason() -> None:
    assert all(why and patterns for why, patterns in protected_units.PROTECTED_UNITS)
    assert protected_units.check_names(("batch.service",)) is None


@pytest.mark.parametrize(
    ("journal", "is_clean"),
    [
        ("started restart started", True),
        ("started failed restart started restart", True),
        ("failed started restart started", True),
        ("started restart started failed restart started", False),
        ("started failed restart started failed", False),
        ("restart started", False),
        ("", False),
        (None, False),
    ],
)
async def test_journal_tells_how_a_restarted_unit_had_exited(host, journal, is_clean):
    await host.unit("worker.service", Restart="always", NRestarts="2")
    if journal is not None:
        ids = {
            "started": exits.UNIT_STARTED,
            "failed": exits.UNIT_FAILED,
            "restart": exits.RESTART_SCHEDULED,
        }
        entries = " ".join(ids[word] for word in journal.split())
        program = anyio.Path(host.program).with_name("journalctl")
        await program.write_text(f"#!/bin/sh\nprintf '%s\\n' {entries}\n")
        await program.chmod(0o755)

    status = await exits.read_unit_exit(host.manager, "worker.service")
    assert (status.kind, status.follows_clean_exit) == ("running", is_clean)
