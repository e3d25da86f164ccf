"""Validation and effects of a workload's `reloadCommand`."""

import pytest

from evictd.config import ConfigurationError, Loaded, load_text
from evictd.config.credential_redaction import redact_for_display, redact_for_export
from evictd.runtimes.settings import WorkloadSettings, build_settings_lookup, find_settings
from evictd_schemas import Pod


def load_command(command: str, rest: str = "") -> Loaded:
    return load_text(f"workloads:\n  shop/proxy:\n    reloadCommand: {command}\n{rest}", "f")


def test_applies_to_replicas_without_opting_them_in() -> None:
    lookup = build_settings_lookup(load_command("[kill, -HUP, 1]").configuration)
    replica = Pod(namespace="shop", name="proxy-2", uid="1", service="proxy")
    expected = WorkloadSettings(named=False, reload_command=("kill", "-HUP", "1"))
    assert find_settings(lookup, replica) == expected


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        ("[]", "must name a program"),
        ('[" ", reload]', "must name a program"),
        ("nginx -s reload", "list"),
    ],
)
def test_invalid_command_is_located(command: str, problem: str) -> None:
    with pytest.raises(ConfigurationError, match=f"f:3.*reloadCommand.*{problem}"):
        load_command(command)


def test_warns_if_it_hides_a_later_entry() -> None:
    (warning,) = load_command("[reload]", '  "shop/*": {protect: true}\n').warnings
    assert "the later entry 'shop/*' does not apply" in str(warning)


def test_credentials_are_hidden() -> None:
    configuration = load_command('[curl, "http://admin:s3cret@localhost/reload"]').configuration
    assert "s3cret" not in repr(redact_for_display(configuration))
    assert "curl" not in repr(redact_for_export(configuration))
