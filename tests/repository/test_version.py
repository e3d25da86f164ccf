"""The package, the image and the chart have the version in pyproject.toml."""

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import yaml
from click.testing import CliRunner

from evictd.interfaces.cli.help import version_command

ROOT = Path(__file__).parents[2]
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]


def test_command_prints_the_version() -> None:
    assert CliRunner().invoke(version_command).stdout == f"evictd {VERSION}\n"


def test_chart_has_the_version() -> None:
    chart = yaml.safe_load((ROOT / "deploy/helm/evictd/Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (VERSION, VERSION)


def test_documented_image_tags_have_the_version() -> None:
    manual = "".join(page.read_text() for page in ROOT.glob("docs/**/*.md"))
    assert set(re.findall(r"(?:/evictd:|image\.tag=)(\d[\d.]*\d)", manual)) == {VERSION}


def test_newest_changelog_entry_has_the_version() -> None:
    assert re.findall(r"\n## ([\d.]+) ", (ROOT / "CHANGELOG.md").read_text())[0] == VERSION


def test_release_tag_must_name_the_version() -> None:
    def check(tag: str) -> int:
        return subprocess.call([sys.executable, ROOT / ".ci/check-tag", tag])

    assert [check(tag) for tag in (f"v{VERSION}", VERSION, f"v{VERSION}1")] == [0, 1, 1]
