"""Expansion and validation of systemd unit patterns."""

import pytest

from evictd.config import ConfigurationError, load_text
from evictd.config.validation.units import unit_patterns
from evictd_schemas.sources import SystemdSource


def test_missing_suffix_defaults_to_service_or_slice() -> None:
    source = SystemdSource(
        units=("web", "job@*", "run-*.scope", "web.example", "db.service"),
        slices=("batch", "low-*.slice"),
    )
    assert unit_patterns(source) == (
        "web.service",
        "job@*.service",
        "run-*.scope",
        "web.example.service",
        "db.service",
        "batch.slice",
        "low-*.slice",
    )


@pytest.mark.parametrize(
    ("key", "pattern", "message"),
    [
        ("units", "web.socket", "'web.socket' is not a service or scope"),
        ("units", "multi-user.target", "'multi-user.target' is not a service or scope"),
        ("units", "batch.slice", "or scope; list it under slices instead"),
        ("units", "/usr/bin/web", "'/usr/bin/web' is not a valid unit name or pattern"),
        ("units", "a b", "is not a valid unit name"),
        ("slices", "web.service", "'web.service' is not a slice"),
        ("slices", "", "'' is not a valid unit name"),
    ],
)
def test_invalid_unit_pattern_is_rejected(key: str, pattern: str, message: str) -> None:
    text = f'sources:\n  runtimes:\n    systemd:\n      {key}: [fine, "{pattern}"]\n'
    with pytest.raises(ConfigurationError) as caught:
        load_text(text, "f")
    (problem,) = caught.value.problems
    assert problem.path == ("sources", "runtimes", "systemd", key, 1)
    assert message in problem.text


def test_no_units_are_listed_by_default() -> None:
    loaded = load_text("mode: observe\n", "f")
    assert loaded.configuration.sources.runtimes.systemd == SystemdSource()
