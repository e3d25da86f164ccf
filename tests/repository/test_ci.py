"""`.ci/run` and `.ci/lint` run the documented stages once each, and report every failure."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).parents[2]
LINTERS = [
    "ruff check .",
    "ruff format --check .",
    "tool biome lint --error-on-warnings",
    "tool actionlint",
    "shellcheck",
    "mypy",
    "lint-imports",
    "mkdocs build --strict",
]
PREPARATION = ["engine.sh packages", "engine.sh base"]
SMOKE_TEST = "test tests/lab/deployments/test_smoke.py --durations=4"
MEASURED_TESTS = [
    "test all --cov=services --cov=schemas --cov-report=",
    "coverage report --show-missing --skip-covered",
    "coverage report --format=total",
]
RECORDER = """#!/bin/sh
call=$(echo "${0##*/}" "$@")
echo "$call" >>calls
[ "$call" != "$FAILING" ]
"""


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """The two scripts, among programs that only record their calls."""
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    tools = ("ruff", "mypy", "lint-imports", "mkdocs", "coverage")
    programs = [f".venv/bin/{name}" for name in tools]
    files = dict.fromkeys(
        [*programs, ".ci/tool", ".ci/shellcheck", "test", "lab/engine/engine.sh"], RECORDER
    )
    files["lab/common.sh"] = "install_missing() { :; }"
    files["deploy/environment.sh"] = 'virtual_environment() { :; }; log() { echo "$*" >&2; }'
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    return tmp_path


def run(checkout: Path, *arguments: str, failing: str = "") -> subprocess.CompletedProcess[str]:
    command = [checkout / ".ci/run", *arguments]
    environment = {**os.environ, "FAILING": failing}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def read_calls(checkout: Path) -> list[str]:
    return (checkout / "calls").read_text().splitlines()


@pytest.mark.parametrize(
    ("arguments", "tests"),
    [
        ([], ["test", "test integration", SMOKE_TEST]),
        (["full"], [*MEASURED_TESTS, "test lab -q --durations=10"]),
    ],
)
def test_each_stage_runs_once(checkout: Path, arguments: list[str], tests: list[str]) -> None:
    result = run(checkout, *arguments)
    assert result.returncode == 0, result.stderr
    *calls, last = read_calls(checkout)
    assert (sorted(calls), last) == (sorted(PREPARATION + LINTERS + tests), "engine.sh sweep")
    assert " s  linters\n" in result.stdout
    assert result.stdout.endswith(" s  total\n")


@pytest.mark.parametrize(
    ("call", "stage"),
    [
        ("engine.sh packages", "lab packages and base image (in the background)"),
        ("test", "./test"),
        ("test integration", "./test integration"),
        (SMOKE_TEST, "lab smoke test (in the background)"),
    ],
)
def test_failed_stage_fails_the_run_and_is_named(checkout: Path, call: str, stage: str) -> None:
    result = run(checkout, failing=call)
    assert result.returncode == 1
    assert f" s  {stage}: FAILED\n" in result.stdout
    assert read_calls(checkout)[-1] == "engine.sh sweep"


def test_every_linter_runs_although_one_failed(checkout: Path) -> None:
    result = run(checkout, failing="ruff check .")
    assert result.returncode == 1
    assert result.stderr.endswith("these linters failed:\n  .venv/bin/ruff check .\n")
    assert set(LINTERS) <= set(read_calls(checkout))


@pytest.mark.parametrize("arguments", [["all"], [""], ["full", "-x"]])
def test_unknown_arguments_start_nothing(checkout: Path, arguments: list[str]) -> None:
    result = run(checkout, *arguments)
    assert result.returncode == 2
    assert "run '.ci/run' or '.ci/run full'" in result.stderr
    assert not (checkout / "calls").exists()


def test_shellcheck_finds_scripts_by_their_suffix_or_first_line(checkout: Path) -> None:
    scripts = {
        "new.sh": "true",
        "entry point": "#!/bin/sh -e",
        "lab/run": "#!/usr/bin/env bash",
        "install": '#!/bin/sh\n. "$CHECKOUT/part.sh"',
    }
    others = {
        "part.sh": "true",
        "quoting.py": "#!/usr/bin/python3\n#!/bin/sh",
        ".venv/ignored.sh": "true",
    }
    for name, text in (scripts | others).items():
        (checkout / name).write_text(f"{text}\n")
    (checkout / ".ci/tool").write_text('#!/bin/sh\nprintf "%s\\n" "$@"; exit 1')
    command = shutil.copy(ROOT / ".ci/shellcheck", checkout / ".ci")
    result = subprocess.run([command], capture_output=True, text=True, check=False)
    assert set(result.stdout.splitlines()) & {*scripts, *others} == set(scripts)
    assert result.returncode != 0


def test_workflow_runs_the_stages_that_need_no_engine() -> None:
    jobs = yaml.safe_load((ROOT / ".github/workflows/test.yml").read_text())["jobs"]
    commands = jobs["test"]["strategy"]["matrix"]["command"]
    assert commands == [".ci/coverage ./test", "./test integration"]
    assert {"run": ".ci/lint"} in jobs["lint"]["steps"]


def test_workflow_tests_the_image_and_its_python() -> None:
    jobs = yaml.safe_load((ROOT / ".github/workflows/test.yml").read_text())["jobs"]
    [version] = re.findall(r"\nARG BASE=python:([\d.]+)", (ROOT / "Dockerfile").read_text())
    assert (ROOT / ".python-version").read_text().strip() == version
    assert jobs["deployments"]["steps"][-3:] == [
        {"run": f".ci/deployments {step}"} for step in ("build", "stack", "single")
    ]


def test_release_pushes_only_a_tested_image_and_only_if_the_owner_asks() -> None:
    workflow = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())
    push = workflow["jobs"].pop("push")
    assert (push["if"], push["needs"]) == ("vars.RELEASE_IMAGE != ''", ["test", "image"])
    assert workflow["permissions"] == {"contents": "read"}
    assert not re.search(r"permissions|secrets|login|--push", yaml.safe_dump(workflow["jobs"]))
