"""The values of `restartAbove`, in the configuration file and in labels."""

import pytest

from evictd.config import ConfigurationError, load_text
from evictd.core.signals.names import RESTART_SIGNAL
from evictd.core.workload_rules.restart_level import (
    RestartLevel,
    describe_stop_signal,
    parse_restart_level,
)
from evictd.runtimes.docker.labels import parse_labels
from evictd.runtimes.settings import apply_settings, build_settings_lookup
from evictd_schemas import Pod

LABEL = "evictd.restart-above"
EXAMPLES = "use a value such as 500Mi or 80%, or 0% for none"


@pytest.mark.parametrize(
    ("text", "level"),
    [
        ("1.5Gi", RestartLevel(1536 << 20)),
        ("500M", RestartLevel(500_000_000)),
        ("87.5%", RestartLevel(87.5, is_percent=True)),
        ("0%", None),
    ],
)
def test_valid_values(text, level):
    assert parse_restart_level(text) == level


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("400m", "did you mean 400Mi?"),
        ("2000m", "did you mean 2000Mi?"),
        ("1 GB", "did you mean 1Gi?"),
        ("80", "did you mean 80%?"),
        ("80 %", "did you mean 80%?"),
        ("500", "did you mean 500Mi?"),
        ("100%", "use a value such as 80%"),
        *(
            (text, EXAMPLES)
            for text in ("", "0", "-5%", "-1Gi", "Mi", "off", "nan%", "1e99", "0.8")
        ),
    ],
)
def test_invalid_value_names_its_place_and_remedy(text, remedy):
    with pytest.raises(ConfigurationError) as caught:
        load_text(f"workloads: {{app: {{restartAbove: '{text}'}}}}", "f")
    assert str(caught.value).startswith(f"f:1:33: workloads.app.restartAbove: '{text}' ")
    assert str(caught.value).endswith(remedy)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("500m", "500Mi"),
        ("1g", "1Gi"),
        ("1.5GB", "1.5Gi"),
        ("512MiB", "512Mi"),
        ("512mi", "512Mi"),
        ("512\u00a0mb", "512Mi"),
        ("2048kb", "2048Ki"),
        ("2097152b", "2097152"),
        ("80 %", "80%"),
        ("0 %", ""),
        ("500M", "500M"),
        ("1G", "1G"),
    ],
)
def test_label_accepts_the_sizes_of_compose(text, value):
    settings = parse_labels({LABEL: text}, {}, "shop")
    assert (settings.restart_above, settings.problems) == (value, ())


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("80", "did you mean 80%?"),
        ("500", "did you mean 500Mi?"),
        ("100%", "use a value such as 80%"),
        *((text, EXAMPLES) for text in ("", "0", "-1g", "off", "0.8", "1,5g", "100kb")),
    ],
)
def test_invalid_label_names_its_remedy(text, remedy):
    settings = parse_labels({LABEL: text}, {}, "shop")
    (problem,) = settings.problems
    assert problem.startswith(f"label {LABEL}: '{text}' ")
    assert problem.endswith(remedy)
    assert not settings.restart_above


def test_stop_for_the_level_is_not_described_as_a_low_signal():
    assert describe_stop_signal(RESTART_SIGNAL) == "above its restartAbove"
    assert describe_stop_signal("memory.available") == "low memory.available"


def test_label_does_not_opt_in_and_is_not_inherited_from_the_image():
    settings = parse_labels({LABEL: "80%"}, {}, "shop")
    assert (settings.restart_above, settings.labelled) == ("80%", False)
    assert not parse_labels({LABEL: "80%"}, {LABEL: "80%"}, "shop").restart_above


@pytest.mark.parametrize(
    ("entry", "value", "labelled"),
    [
        ("{restartAbove: 1Gi}", "1Gi", False),
        ("{restartAbove: 0%}", "0%", False),
        ("{restartAbove: 1Gi, priority: low}", "1Gi", True),
        ("{}", "80%", True),
    ],
)
def test_key_overrides_the_label_and_does_not_opt_in(entry, value, labelled):
    lookup = build_settings_lookup(load_text(f"workloads: {{app: {entry}}}", "f").configuration)
    pod = Pod(namespace="shop", name="app", uid="1", restart_above="80%")
    pod = apply_settings(pod, lookup("shop", "app"))
    assert (pod.restart_above, pod.labelled) == (value, labelled)
