"""The two specifications stand on their own: their vectors need neither `host` nor a worker."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
UNIMPORTABLE = ("rules.host", "workers", "interfaces")
PROGRAM = """
import sys
from pathlib import Path

for package in sys.argv[1:]:
    sys.modules[f"evictd.{package}"] = None  # An import of it now raises ImportError.

from tests.conformance.cases import load_cases
from tests.conformance.conftest import SUPERSEDED
from tests.conformance.test_vectors import test_vector

for case in load_cases(Path("tests/vectors")):
    if case.id not in SUPERSEDED:
        test_vector(case)
        print(case.file)
"""


def test_vectors_pass_without_the_host_and_the_workers():
    command = (sys.executable, "-c", PROGRAM, *UNIMPORTABLE)
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr

    paths = ROOT.glob("tests/vectors/*/*.json")
    files = {path.stem for path in paths if path.parent.name in ("kubelet", "evictionrequest")}
    assert set(result.stdout.split()) == files
