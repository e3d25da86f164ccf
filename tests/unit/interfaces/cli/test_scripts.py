"""The `./up` and `./test` scripts are POSIX shell and report missing dependencies."""

import os
import runpy
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from evictd.bus.broker import apparmor

ROOT = Path(__file__).parents[4]
SCRIPTS = ("up", "test", "deploy/environment.sh")
Script = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A bare checkout with the files that the scripts read."""
    directory = tmp_path / "checkout"
    (directory / "deploy").mkdir(parents=True)
    for name in (*SCRIPTS, "pyproject.toml", "constraints.txt"):
        shutil.copy(ROOT / name, directory / name)
    return directory


@pytest.fixture
def sh(checkout: Path, tmp_path: Path) -> Script:
    """Run a shell line with the scripts' functions and a PATH of only the given fake commands."""
    tools, fakes = tmp_path / "tools", tmp_path / "fakes"
    tools.mkdir()
    fakes.mkdir()  # Writing a fake through a symlink in `tools` would overwrite the real program.
    for name in ("cat", "cksum", "id", "basename", "sh"):
        (tools / name).symlink_to(shutil.which(name) or name)

    def call(line: str, **commands: str) -> subprocess.CompletedProcess[str]:
        for name, text in commands.items():
            (fakes / name).write_text(f"#!/bin/sh\n{text}\n")
            (fakes / name).chmod(0o755)
        return subprocess.run(
            ["/bin/sh", "-euc", f". deploy/environment.sh; {line}"],
            cwd=checkout,
            env={"PATH": f"{fakes}:{tools}", "HOME": str(tmp_path)},
            capture_output=True,
            text=True,
            check=False,
        )

    return call


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_is_posix_shell(name: str) -> None:
    assert subprocess.run(["/bin/sh", "-n", ROOT / name], check=False).returncode == 0


@pytest.mark.parametrize("name", ["up", "test"])
def test_script_is_executable(name: str) -> None:
    assert os.access(ROOT / name, os.X_OK)
    assert (ROOT / name).read_text().startswith("#!/bin/sh\n")


def test_missing_package_without_root_prints_install_instructions(
    sh: Script,
) -> None:
    result = sh("packages mosquitto", **{"apt-get": ":", "id": "echo 1000"})
    assert result.returncode == 1
    assert result.stderr.splitlines() == [
        "evictd: missing: mosquitto; as root: apt-get install -y --no-install-recommends mosquitto",
    ]


def test_missing_apt_suggests_the_alternative(sh: Script) -> None:
    result = sh("alternative='docker compose up'; packages mosquitto", id="echo 0")
    assert result.returncode == 1
    assert "there is no apt-get" in result.stderr
    assert "docker compose up" in result.stderr


def test_root_install_prints_the_command_and_starts_no_service(sh: Script, checkout: Path) -> None:
    result = sh(
        "packages mosquitto mosquitto-clients",
        **{
            "apt-get": f'echo "RUNLEVEL=${{RUNLEVEL:-none}} $*" >>{checkout}/apt',
            "id": "echo 0",
        },
    )
    assert result.returncode == 0
    assert result.stderr.startswith("+ apt-get update && RUNLEVEL=1 apt-get install -y ")
    assert (checkout / "apt").read_text().splitlines() == [
        "RUNLEVEL=none -qq update",
        "RUNLEVEL=1 -qq install -y --no-install-recommends mosquitto mosquitto-clients",
    ]


def test_installed_packages_are_skipped(sh: Script) -> None:
    result = sh("mosquitto_here", mosquitto=":", mosquitto_pub=":")
    assert (result.returncode, result.stderr) == (0, "")


def test_old_python_is_skipped(sh: Script) -> None:
    old = {"python3": "exit 1", "python3.15": "exit 1"}
    assert sh("find_python", **old).returncode == 1
    found = sh('find_python; echo "$python"', **{"python3.15": "exit 0"})
    assert found.stdout == "python3.15\n"


@pytest.mark.parametrize("script", ["up", "test"])
@pytest.mark.parametrize("python", [{"python3": "exit 1"}, {}], ids=["old", "missing"])
def test_nothing_is_installed_without_a_supported_python(sh, checkout, script, python):
    commands = {"apt-get": ": >installed", "id": "echo 0", "dirname": "echo ."}

    result = sh(f"./{script}", **commands, **python)

    assert result.returncode == 1
    assert "Python 3.15 or later was not found" in result.stderr
    assert "uv python install" in result.stderr
    assert ("docker compose up" in result.stderr) == (script == "up")
    assert not (checkout / "installed").exists()
    assert not (checkout / ".venv").exists()


def test_confined_broker_ends_the_tests_with_the_remedy(monkeypatch):
    monkeypatch.setattr(apparmor, "_is_enforced", lambda _: True)
    with pytest.raises(SystemExit, match=r"pytest-of-.*apparmor_parser"):
        runpy.run_module("tests.broker_confinement", run_name="__main__")


def test_virtualenv_of_an_old_python_is_replaced(sh: Script, checkout: Path) -> None:
    binary = checkout / ".venv" / "bin" / "python"
    binary.parent.mkdir(parents=True)
    binary.write_text('#!/bin/sh\ncase "$*" in *version_info*) exit 1 ;; esac\n')
    binary.chmod(0o755)

    assert sh("virtual_environment", python3='echo "$*" >>calls').returncode == 0
    assert "-m venv --clear .venv" in (checkout / "calls").read_text().splitlines()


def test_virtualenv_is_rebuilt_only_if_incomplete_or_outdated(sh: Script, checkout: Path) -> None:
    """The stamp file is written last and identifies pyproject.toml and constraints.txt."""
    binary = checkout / ".venv" / "bin" / "python"
    binary.parent.mkdir(parents=True)
    binary.write_text('#!/bin/sh\necho "$*" >>calls\n')
    binary.chmod(0o755)
    python = {"python3": "exit 0"}
    assert sh("virtual_environment", **python).returncode == 0
    first = (checkout / "calls").read_text()
    assert "--constraint constraints.txt --editable ." in first
    assert sh("virtual_environment", **python).returncode == 0
    assert (checkout / "calls").read_text() == first
    (checkout / ".venv" / "made-use").unlink()
    assert sh("virtual_environment", **python).returncode == 0
    assert len((checkout / "calls").read_text()) > len(first)
    (checkout / "constraints.txt").write_text("click==8.5.1\n")
    assert sh("virtual_environment", **python).returncode == 0
    assert (checkout / "calls").read_text().count("--editable") == 3


PARALLEL_OPTIONS = "--dist loadfile --no-loadscope-reorder"
README_TEST = "tests/integration/test_readme.py"
QUICK_TESTS = f"{README_TEST} tests/core/ tests/house/ benchmarks/tests/"


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("", f"-n 3 {PARALLEL_OPTIONS} -m not slow {QUICK_TESTS}"),
        ("-x -k ranking", f"-n 3 {PARALLEL_OPTIONS} -m not slow -x -k ranking {QUICK_TESTS}"),
        (
            "integration",
            f"-n 4 {PARALLEL_OPTIONS} -m not slow --ignore {README_TEST} tests/integration",
        ),
        ("-x tests/core/signals", "-x tests/core/signals"),
    ],
)
def test_lab_tests_are_excluded_by_default(
    sh: Script, checkout: Path, arguments: str, expected: str
) -> None:
    """They need root and a Docker Engine."""
    for tier in ("core", "house", "lab"):
        (checkout / "tests" / tier).mkdir(parents=True)
    binary = checkout / ".venv" / "bin" / "python"
    binary.parent.mkdir(parents=True)
    binary.write_text('#!/bin/sh\ncase "$*" in *-c*) ;; *) echo "$*" ;; esac\n')
    binary.chmod(0o755)
    commands = {"mosquitto": ":", "mosquitto_pub": ":", "python3": "exit 0", "dirname": "echo ."}
    result = sh(f"./test {arguments}", **commands)
    assert result.stdout.splitlines()[-1] == f"-m pytest {expected}"
