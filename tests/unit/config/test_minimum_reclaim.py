"""The `evictionMinimumReclaim` setting."""

from pathlib import Path

import pytest

from evictd.config import load, rules_of


@pytest.mark.parametrize("signal", ["memory.available", "nodefs.available", "pid.available"])
def test_applies_to_the_signals_default_thresholds(tmp_path: Path, signal: str) -> None:
    file = tmp_path / "evictd.yaml"
    file.write_text(f"evictionMinimumReclaim: {{{signal}: 3%}}")
    thresholds = rules_of(load(file).configuration, "edge").thresholds
    assert {
        (item.signal == signal, item.minimum_reclaim and item.minimum_reclaim.text)
        for item in thresholds
    } == {(True, "3%"), (False, None)}
