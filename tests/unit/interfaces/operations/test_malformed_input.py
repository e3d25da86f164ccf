"""Malformed replies and files do not crash the commands that read them."""

from pathlib import Path
from typing import Any

import pytest
from tests.unit.interfaces.views.bus import NODE, NOW, FakeBus

from evictd.app import credentials
from evictd.app.credentials import OPTION_FILE_SIGNATURE
from evictd.core.errors import InputError
from evictd.interfaces.cli.ranking_input import read_observation
from evictd.interfaces.operations.eviction_requests import RequestHandle, RequestWatcher
from evictd.interfaces.operations.operator_commands import AddressedCommand, ReplyWatcher
from evictd.interfaces.simulation.recording import read_recording
from evictd_schemas import OperatorCommand, topics
from evictd_schemas.values.orders import CommandVerb

MALFORMED_VALUES: tuple[Any, ...] = (None, 5, "text", [], [5, None, "text"], {"wish": 5}, {}, [[]])


def event(reason: str, **data: Any) -> dict[str, Any]:
    return {
        "id": f"{reason} {data}",
        "source": "s",
        "type": "t",
        "time": NOW.isoformat(),
        "data": {"reason": reason, **data},
    }


@pytest.mark.parametrize("odd", MALFORMED_VALUES, ids=str)
async def test_rejection_with_malformed_details_is_still_a_rejection(odd: Any) -> None:
    bus = FakeBus()
    request = RequestHandle(
        node=NODE,
        requester="evictd.io/cli",
        namespace="shop",
        name="move",
        pod="web",
        dry_run=False,
    )
    watcher = RequestWatcher(bus.cache, request)
    bus.request()
    assert not await watcher.wait_for_change(0)
    message = event("MessageRejected", message="no", topic=request.topic, problems=odd)
    bus.publish(topics.EVENT, message, worker="controller", reason="MessageRejected")
    while await watcher.wait_for_change(0.05):
        pass
    end = watcher.outcome()
    assert end is not None
    assert end.text.startswith("rejected: ")
    await watcher.close()


@pytest.mark.parametrize("odd", MALFORMED_VALUES, ids=str)
async def test_malformed_command_reply_is_ignored(odd: Any) -> None:
    bus = FakeBus()
    command = AddressedCommand(
        node=NODE, name="hold", message=OperatorCommand(verb=CommandVerb.HOLD)
    )
    watcher = ReplyWatcher(bus.cache, command)
    assert await watcher.next_reply(0.01) is None
    for message in (event("WishAnswered", wish=odd), event("WishAnswered")):
        bus.publish(topics.EVENT, message, worker="evictor", reason="WishAnswered")
    assert await watcher.next_reply(0.05) is None
    answer = {"wish": command.full_name, "verb": "Hold", "state": "InForce", "message": "held"}
    bus.publish(
        topics.EVENT,
        event("WishAnswered", wish=answer),
        worker="evictor",
        reason="WishAnswered",
    )
    reply = await watcher.next_reply(5)
    assert reply is not None
    assert reply.text == "held"
    await watcher.close()


@pytest.mark.parametrize("port", ["", "x", "-1", "0", "70000", "\u00b2", "9" * 5_000])
def test_saved_options_with_invalid_port_are_ignored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, port: str
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "evictd").mkdir(exist_ok=True)
    (tmp_path / "evictd/mosquitto_pub").write_text(
        f"{OPTION_FILE_SIGNATURE}-h localhost\n-p {port}\n"
    )
    assert credentials.saved_client_address() is None


@pytest.mark.parametrize("content", [b"", b"[" * 100_000, b'{"node":"\xff"}', b'{"a":' * 100_000])
def test_invalid_observation_or_recording_raises_input_error(
    tmp_path: Path, content: bytes
) -> None:
    file = tmp_path / "file"
    file.write_bytes(content + b"\n")
    with pytest.raises(InputError, match="invalid observation"):
        read_observation(file)
    with pytest.raises(InputError):
        read_recording(file)
