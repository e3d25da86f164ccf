"""Measure this checkout and an earlier commit in the same run, for `--baseline`."""

import argparse
import atexit
import compileall
import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from lab.paths import ROOT

CURRENT, BASELINE = "this checkout", "baseline"
ORDER = (BASELINE, CURRENT, CURRENT, BASELINE)
"""A steady drift in the machine's load affects both alike."""
CHECKOUT_VARIABLE = "BENCHMARK_BASELINE"


def prepare_baseline(name: str) -> Path:
    """Return the checkout at a path, or a temporary one of a commit.

    The sandbox parses the options again, and finds the checkout through the environment.
    """
    if CHECKOUT_VARIABLE not in os.environ:
        is_checkout = Path(name, "services/evictd").is_dir()
        checkout = Path(name).resolve() if is_checkout else _export_commit(name)
        for root in (checkout, ROOT):  # A process that compiles its modules keeps more memory.
            for directory in ("services", "schemas"):
                compileall.compile_dir(root / directory, quiet=1)
        os.environ[CHECKOUT_VARIABLE] = str(checkout)
    return Path(os.environ[CHECKOUT_VARIABLE])


def _export_commit(commit: str) -> Path:
    command = ("git", "-c", f"safe.directory={ROOT}", "archive", "--end-of-options", commit)
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        raise argparse.ArgumentTypeError(
            f"{commit!r} is neither a commit of this repository nor the root of a checkout"
        )
    checkout = Path(tempfile.mkdtemp())
    atexit.register(shutil.rmtree, checkout)
    subprocess.run(["tar", "-x"], cwd=checkout, input=archive.stdout, check=True)
    return checkout


def select_checkout(root: Path) -> tuple[str, ...]:
    """Return a command prefix that runs a checkout's code with this checkout's dependencies."""
    return ("env", f"PYTHONPATH={root}/services:{root}/schemas")


def format_ratio(values: Mapping[str, float]) -> str:
    return f"{CURRENT} / {BASELINE}: {values[CURRENT] / values[BASELINE]:.2f}"
