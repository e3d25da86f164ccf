"""Run the scenarios that signal processes in a PID namespace, where they reach only their own."""

import subprocess
import sys
from pathlib import Path

import pytest

NAMESPACE = ("unshare", "--pid", "--mount-proc", "--kill-child", "sh", "-c", '"$@" & wait $!', "sh")
"""The shell is process 1, and reaps orphans."""


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "scenarios",
    ["scenario_last_resort.py", "scenario_processes.py", "scenario_workload_processes.py"],
)
def test_scenarios(scenarios):
    options = ("-q", "--tb=short", "-p", "no:cacheprovider")
    result = subprocess.run(
        [
            *NAMESPACE,
            sys.executable,
            "-m",
            "pytest",
            *options,
            Path(__file__).parents[1] / scenarios,
        ],
        cwd=Path(__file__).parents[3],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout
