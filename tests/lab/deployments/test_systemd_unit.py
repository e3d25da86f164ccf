"""Offline checks of the shipped systemd unit with `systemd-analyze`."""

import re
import subprocess
from pathlib import Path

import pytest

UNIT = Path(__file__).parents[3] / "deploy" / "evictd.service"
EXPOSURE_TENTHS_MAX = 35  # 3.5 of 10: root with few capabilities cannot get much lower


@pytest.fixture
def unit(tmp_path: Path) -> Path:
    """Copy the unit, replacing its executable with one that exists on the test host."""
    copy = tmp_path / UNIT.name
    copy.write_text(re.sub(r"(?m)^(Exec\w+)=\S+", r"\1=/bin/true", UNIT.read_text()))
    return copy


def analyze(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["systemd-analyze", *map(str, arguments)], check=False, capture_output=True, text=True
    )


def test_unit_verifies_without_warnings(unit: Path) -> None:
    """systemd only warns about a misspelt setting, which then has no effect."""
    verified = analyze("verify", "--man=no", unit)
    assert (verified.returncode, verified.stderr) == (0, "")


def test_unit_exposure_score_is_within_the_limit(unit: Path) -> None:
    result = analyze("security", "--offline=true", f"--threshold={EXPOSURE_TENTHS_MAX}", unit)
    assert result.returncode == 0, result.stdout.splitlines()[-1]
