"""Run `evictd doctor` and parse its findings."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

NODE = "doctor-1"
AS_CURRENT_USER = "from evictd.interfaces.cli import main; main()"


def run_cli(
    directory: Path,
    *arguments: str,
    program: str = AS_CURRENT_USER,
    subcommand: str = "doctor",
    **variables: str,
) -> subprocess.CompletedProcess[str]:
    """Run a subcommand (`doctor` by default) in an isolated environment."""
    environment = {
        "PATH": f"{os.environ['PATH']}:/usr/sbin",
        "HOME": str(directory),
        "EVICTD_NODE": NODE,
        "EVICTD_STATEFOLDER": str(directory / "state"),
        "RUNTIME_DIRECTORY": str(directory / "run"),
        "DOCKER_HOST": f"unix://{directory}/engine.sock",
        **variables,
    }
    return subprocess.run(
        [sys.executable, "-c", program, subcommand, *arguments],
        capture_output=True,
        text=True,
        check=False,
        timeout=40,
        cwd="/",
        env=environment,
    )


def parse_findings(result: subprocess.CompletedProcess[str]) -> dict[str, list[dict[str, Any]]]:
    """Group the findings in the JSON output by check name."""
    findings: dict[str, list[dict[str, Any]]] = {}
    for finding in json.loads(result.stdout):
        findings.setdefault(finding["check"], []).append(finding)
    return findings
