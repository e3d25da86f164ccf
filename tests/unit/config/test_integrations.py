"""Validation and redaction of the `notifications` and `homeAssistant` sections."""

import msgspec
import pytest

from evictd.config import ConfigurationError, load
from evictd.config.credential_redaction import redact_for_display, redact_for_export


def load_text(tmp_path, text):
    file = tmp_path / "evictd.yaml"
    file.write_text(text)
    return load(file, variables={}, flags={}).configuration


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("notifications: {urls: [ntfy.example.com/hunter2]}", "notifications.urls[0]"),
        ("notifications: {events: [evict]}", "notifications.events[0]"),
        ("notifications: {repeatInterval: 60}", "notifications.repeatInterval"),
        ("homeAssistant: {broker: 'http://me:hunter2@ha:8123'}", "homeAssistant.broker"),
        ("homeAssistant: {discoveryPrefix: ha/#}", "homeAssistant.discoveryPrefix"),
        ("homeAssistant: {password: hunter2}", "homeAssistant.password"),
        ("homeAssistant: {holdDuration: -1h}", "homeAssistant.holdDuration"),
    ],
)
def test_error_names_the_key_but_no_secret(tmp_path, text, key):
    with pytest.raises(ConfigurationError) as error:
        load_text(tmp_path, text)
    assert key in str(error.value)
    assert "hunter2" not in str(error.value)


@pytest.mark.parametrize("redact", [redact_for_display, redact_for_export])
def test_credentials_are_redacted(tmp_path, redact):
    configuration = load_text(
        tmp_path,
        "notifications: {urls: ['pbul://hunter2']}\n"
        "homeAssistant: {broker: 'mqtt://me:hunter2@ha', password: hunter2}\n",
    )
    assert b"hunter2" not in msgspec.json.encode(redact(configuration))
