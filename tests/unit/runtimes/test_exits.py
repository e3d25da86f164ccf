"""Crashes, stops and finished jobs, as the engine and systemd describe them."""

from datetime import datetime
from unittest.mock import AsyncMock

import msgspec
import pytest

from evictd.runtimes.docker import exits as docker
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.models.engine import EngineEvent, EventActor
from evictd.runtimes.systemd import exits as systemd
from evictd.runtimes.systemd.units import Unit


@pytest.mark.parametrize(
    ("policy", "state", "events", "kind"),
    [
        ("no", {"ExitCode": 1}, "die", "failed"),
        ("no", {"ExitCode": 1}, "", "failed"),
        ("no", {"ExitCode": 1}, "kill:1 die", "failed"),
        ("no", {"ExitCode": 1}, "kill:15 die", "stopped"),
        ("no", {"ExitCode": 0}, "die", "ended"),
        ("no", {"ExitCode": 143}, "", "ended"),
        ("no", {"ExitCode": 137}, "", "ended"),
        ("no", {"ExitCode": 137}, "die", "failed"),
        ("no", {"ExitCode": 137, "OOMKilled": True}, "", "failed"),
        ("no", {"ExitCode": 137, "OOMKilled": True}, "kill:9 die", "stopped"),
        ("on-failure", {"ExitCode": 1}, "die", "failed"),
        ("on-failure", {"ExitCode": 1}, "die stop", "stopped"),
        ("always", {"ExitCode": 1}, "", "stopped"),
        ("always", {"ExitCode": 0}, "kill:10 die", "failed"),
        ("always", {"ExitCode": 1}, "die stop", "stopped"),
        ("unless-stopped", {"ExitCode": 137}, "kill:1 oom die", "failed"),
        ("unless-stopped", {"ExitCode": 143}, "kill:1 kill:15 die", "stopped"),
        ("always", {"ExitCode": 128, "Error": "port is already allocated"}, "die", "failed"),
        ("always", {"Running": True}, "kill:15 die", "running"),
    ],
)
def test_container(policy, state, events, kind):
    details = {"Id": "1", "State": state, "HostConfig": {"RestartPolicy": {"Name": policy}}}
    past = [
        EngineEvent(action=action, actor=EventActor(attributes={"signal": signal}))
        for action, _, signal in (word.partition(":") for word in events.split())
    ]
    assert docker.classify_exit(msgspec.convert(details, ContainerDetails), past) == kind


@pytest.mark.parametrize(
    ("change", "actions", "expected"),
    [
        ({}, [], True),
        ({}, ["kill", "die"], False),
        ({"OOMKilled": False}, ["die"], False),
        ({"ExitCode": 1}, [], False),
        ({"Running": True}, [], False),
    ],
)
async def test_survived_oom_kill_does_not_explain_an_exit(change, actions, expected):
    state = {"ExitCode": 137, "OOMKilled": True, "StartedAt": "2026-01-01T00:00:00Z", **change}
    engine = AsyncMock()
    engine.inspect.return_value = msgspec.convert({"Id": "1", "State": state}, ContainerDetails)
    engine.past_exits.return_value = [EngineEvent(action=a, actor=EventActor()) for a in actions]
    assert (await docker.read_exit(engine, None, "1" * 64)).was_oom_killed is expected


@pytest.mark.parametrize(
    ("state", "actions", "is_presumed", "is_clean"),
    [
        ({}, [], True, False),
        ({}, ["stop"], False, False),
        ({"Running": True}, [], False, False),
        ({"Running": True, "Restarting": True}, [], False, True),
        ({"Running": True, "Restarting": True, "ExitCode": 1}, [], False, False),
    ],
)
async def test_exit_under_a_restart_policy(state, actions, is_presumed, is_clean):
    details = {
        "Id": "1",
        "State": {"StartedAt": "2026-01-01T00:00:00Z", **state},
        "HostConfig": {"RestartPolicy": {"Name": "always"}},
    }
    engine = AsyncMock()
    engine.inspect.return_value = msgspec.convert(details, ContainerDetails)
    engine.past_exits.return_value = [EngineEvent(action=a, actor=EventActor()) for a in actions]

    status = await docker.read_exit(engine, None, "1" * 64)
    assert (status.is_presumed, status.follows_clean_exit) == (is_presumed, is_clean)


@pytest.mark.parametrize(
    ("state", "codes", "expected"),
    [
        ({"ExitCode": 0}, [], (True, False)),
        ({"ExitCode": 143}, [], (True, False)),
        ({"ExitCode": 137}, ["0", "137"], (False, False)),
        ({"Running": True, "Restarting": True, "ExitCode": 143}, [], (True, False)),
        ({"Running": True}, [], (False, False)),
        ({"Running": True}, ["0"], (False, True)),
        ({"Running": True}, ["137", "143"], (False, True)),
        ({"Running": True}, ["143", "137"], (False, False)),
    ],
)
async def test_normal_exit_is_still_known_after_a_restart(state, codes, expected):
    details = {"Id": "1", "State": {"StartedAt": "2026-01-01T00:00:00Z", **state}}
    engine = AsyncMock()
    engine.inspect.return_value = msgspec.convert(details, ContainerDetails)
    engine.past_exits.return_value = [
        EngineEvent(action="die", actor=EventActor(attributes={"exitCode": code})) for code in codes
    ]

    status = await docker.read_exit(engine, None, "1" * 64)
    assert (status.exited_normally, status.follows_normal_exit) == expected


@pytest.mark.parametrize("restarting", [False, True])
@pytest.mark.parametrize(("seconds", "is_brief"), [(0, True), (9, True), (10, False), (50, False)])
async def test_run_is_brief_if_the_restart_policy_backs_off(restarting, seconds, is_brief):
    start = "2026-01-01T00:00:00Z"
    state = {
        "Running": True,
        "Restarting": restarting,
        "StartedAt": start if restarting else "2026-01-01T00:00:55Z",
        "FinishedAt": f"2026-01-01T00:00:{seconds:02}Z",
    }
    start_nano = int(datetime.fromisoformat(start).timestamp()) * 10**9
    event = EngineEvent(action="start", actor=EventActor(), time_nano=start_nano)
    engine = AsyncMock()
    engine.inspect.return_value = msgspec.convert({"Id": "1", "State": state}, ContainerDetails)
    engine.past_exits.return_value = [] if restarting else [event]

    assert (await docker.read_exit(engine, None, "1" * 64)).follows_brief_run is is_brief
    assert "start" in engine.past_exits.call_args.args[-1]


@pytest.mark.parametrize(
    ("seconds", "is_uncertain"),
    [
        ({"oom": 60, "die": 60}, False),
        ({"oom": 1, "die": 60}, True),
        ({"die": 60}, True),
        ({}, True),
    ],
)
async def test_only_events_confirm_an_oom_exit(seconds, is_uncertain):
    state = {"ExitCode": 137, "OOMKilled": True, "StartedAt": "2026-01-01T00:00:00Z"}
    engine = AsyncMock()
    engine.inspect.return_value = msgspec.convert({"Id": "1", "State": state}, ContainerDetails)
    engine.past_exits.side_effect = lambda _id, _since, actions: [
        EngineEvent(action=action, actor=EventActor(), time_nano=time * 10**9)
        for action, time in seconds.items()
        if action in actions
    ]
    assert (await docker.read_exit(engine, None, "1" * 64)).is_oom_uncertain is is_uncertain


@pytest.mark.parametrize(
    ("properties", "kind"),
    [
        ("loaded failed failed exit-code", "failed"),
        ("loaded failed failed oom-kill", "failed"),
        ("loaded activating auto-restart signal", "failed"),
        ("loaded activating auto-restart success", "ended"),
        ("loaded failed failed timeout", "ended"),
        ("loaded inactive dead success", "ended"),
        ("loaded active running success", "running"),
        ("not-found inactive dead success", "removed"),
    ],
)
def test_unit(properties, kind):
    load, active, sub, result = properties.split()
    unit = Unit(id="a.service", load_state=load, active_state=active, sub_state=sub, result=result)
    status = systemd.describe_exit(unit)
    assert (status.kind, status.was_oom_killed) == (kind, result == "oom-kill")


JOURNAL_IDS = {
    "started": systemd.UNIT_STARTED,
    "succeeded": systemd.UNIT_SUCCEEDED,
    "failed": systemd.UNIT_FAILED,
}


@pytest.mark.parametrize(
    ("properties", "journal", "fact"),
    [
        ("a.service loaded inactive dead success", "", "exited"),
        ("a.service loaded activating auto-restart success", "", "exited"),
        ("a.service loaded failed failed signal", "started failed", None),
        ("a.service loaded deactivating stop-post oom-kill", "started started", None),
        ("a.service loaded active running success", "started", None),
        ("a.service loaded active running success", "", None),
        ("a.service loaded active running success", "succeeded started", "follows"),
        ("a.service loaded active running success", "failed started started", "follows"),
        ("a.service loaded active running success", "started failed started", None),
        ("a.service loaded activating start success", "failed started succeeded", "follows"),
        ("a.service loaded activating start success", "started started failed", None),
        ("a.service not-found inactive dead success", "started succeeded", "exited"),
        ("a.service not-found inactive dead success", "started failed", None),
        ("a.service not-found inactive dead success", "", None),
        ("a.scope not-found inactive dead success", "started succeeded", None),
        ("a.slice loaded active active -", "started started", None),
        ("a.slice loaded inactive dead -", "", "exited"),
    ],
)
async def test_normal_exit_of_a_unit(properties, journal, fact):
    name, load, active, sub, result = properties.split()
    manager = AsyncMock()
    manager.show.return_value = [
        Unit(id=name, load_state=load, active_state=active, sub_state=sub, result=result)
    ]
    manager.systemctl.read_journal.return_value = [JOURNAL_IDS[word] for word in journal.split()]

    status = await systemd.read_unit_exit(manager, name)
    assert status.exited_normally is (fact == "exited")
    assert status.follows_normal_exit is (fact == "follows")
    assert not status.follows_clean_exit
