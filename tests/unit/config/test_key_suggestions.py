"""The remedies for miswritten disk signals, and for keys with another name or place."""

import pytest

from evictd.config import ConfigurationError, load_text

THRESHOLD = "thresholds: [{name: data, signal: '%s', below: 10%%}]"
RESPONDER = "responders: [{name: acme.io/a, command: [touch, /p], %s: [x]}]"
PROXY_ENTRY = (
    "the proxy's entry under workloads, as in workloads: {shop/proxy: {reloadCommand: ...}}"
)


def read_error(text: str) -> str:
    with pytest.raises(ConfigurationError) as caught:
        load_text(text, "f")
    return str(caught.value)


@pytest.mark.parametrize(
    ("written", "name"),
    [
        ("disk:/mnt/data.available", "disk:mnt:data.available"),
        ("disk:/mnt/data/.inodesFree", "disk:mnt:data.inodesFree"),
        ("disk:mnt/data.available", "disk:mnt:data.available"),
        ("Disk:mnt:data.inodesfree", "disk:mnt:data.inodesFree"),
        ("disk:mnt:data.avialable", "disk:mnt:data.available"),
        ("disk:mnt:data.free", "disk:mnt:data.available"),
        ("disk:mnt:data", "disk:mnt:data.available"),
        ("disk:mnt:data.1.available", "disk:mnt:data%2E1.available"),
        ("disk:mnt:a%2Eb", "disk:mnt:a%2Eb.available"),
        ("/srv/my data.v2", "disk:srv:my%20data%2Ev2.available"),
        ("/mnt/free", "disk:mnt:free.available"),
        ("disk:/.available", "nodefs.available"),
        ("disk.inodesFree", "nodefs.inodesFree"),
    ],
)
def test_disk_signal_is_corrected(written: str, name: str) -> None:
    assert read_error(THRESHOLD % written).endswith(f"write {name}")
    assert read_error(f"evictionHard: {{'{written}': 10%}}").endswith(f"write {name}")
    assert load_text(THRESHOLD % name, "f").configuration.thresholds


@pytest.mark.parametrize(
    ("written", "key"),
    [
        *((name, "undo") for name in ("undoCommand", "undo_cmd", "commandUndo", "undoExec")),
        *((name, "undo") for name in ("rollbackCommand", "onCancel")),
        ("execCommand", "exec"),
        ("webhookUrl", "webhook"),
        ("comand", "command"),
    ],
)
def test_key_is_chosen_by_its_subject(written: str, key: str) -> None:
    assert read_error(RESPONDER % written).endswith(f"did you mean {key}?")


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("reloadCommand: [a]", PROXY_ENTRY),
        ("reload_command: [a]", PROXY_ENTRY),
        ("workloads: {reloadCommand: [a]}", PROXY_ENTRY),
        (RESPONDER % "reloadCommand", PROXY_ENTRY),
        ("protect: true", "workloads: {shop/web: {protect: ...}}"),
        ("restartAbove: 80%", "workloads: {shop/web: {restartAbove: ...}}"),
        ("workloads: {web: {undoCommand: [a]}}", "responders: [{undo: ...}]"),
    ],
)
def test_key_of_an_entry_is_shown_in_one_entry(text: str, remedy: str) -> None:
    assert read_error(text).endswith(remedy)


@pytest.mark.parametrize("pattern", ["*", "*/*"])
def test_reload_command_for_every_container_gets_a_warning(pattern: str) -> None:
    (warning,) = load_text(f"workloads: {{'{pattern}': {{reloadCommand: [a]}}}}", "f").warnings
    assert "move it to the proxy's entry" in warning.text
