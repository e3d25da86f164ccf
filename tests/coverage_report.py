"""A pytest plugin that reports the line coverage of the pure packages. `.ci/coverage` loads it.

SlipCover puts a cheap probe on each line. Subprocesses are not measured.
"""

import json
import tomllib
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType
from typing import Any

import pytest
import slipcover

ROOT = Path(__file__).parents[1]
DETAILS = ROOT / "coverage.txt"
CONTRACT = "Decision logic is pure"
KEEP_PROBES = -1
"""Removing the probes that have fired would replace the code of functions during a test."""


def find_pure_packages() -> dict[str, Path]:
    """Return the directory or file of each name that import-linter keeps pure."""
    tool = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]
    (contract,) = (item for item in tool["importlinter"]["contracts"] if item["name"] == CONTRACT)
    paths = {
        name: ROOT.joinpath("services", *name.split(".")) for name in contract["source_modules"]
    }
    return {
        name: path if path.is_dir() else path.with_suffix(".py") for name, path in paths.items()
    }


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Start measuring before a conftest.py imports evictd."""
    packages = find_pure_packages()
    # With these, a module that no test imports counts as not covered.
    directories = [str(path) for path in packages.values() if path.is_dir()]
    probes = slipcover.Slipcover(d_miss_threshold=KEEP_PROBES, source=directories)
    get_code = SourceFileLoader.get_code

    def get_probed_code(loader: SourceFileLoader, name: str) -> CodeType:
        code = get_code(loader, name)
        is_pure = any(map(Path(loader.path).is_relative_to, packages.values()))
        return probes.instrument(code) if is_pure else code

    # SlipCover's import hook would miss the modules that `evictd._deprecated` loads with its own.
    patch = pytest.MonkeyPatch()
    patch.setattr(SourceFileLoader, "get_code", get_probed_code)
    early_config.add_cleanup(patch.undo)
    early_config.pluginmanager.register(CoverageReport(packages, probes))


class CoverageReport:
    """Merges the measurements of the parallel workers, and prints a row for each package."""

    def __init__(self, packages: dict[str, Path], probes: slipcover.Slipcover) -> None:
        self._packages = packages
        self._probes = probes
        self._from_workers: list[dict[str, Any]] = []

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if hasattr(session.config, "workeroutput"):
            session.config.workeroutput["coverage"] = json.dumps(self._probes.get_coverage())

    def pytest_testnodedown(self, node: Any, error: object) -> None:
        if error is None:
            self._from_workers.append(json.loads(node.workeroutput["coverage"]))

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if hasattr(terminalreporter.config, "workeroutput"):
            return
        coverage, *others = self._from_workers or [self._probes.get_coverage()]
        for other in others:
            slipcover.merge_coverage(coverage, other)
        with DETAILS.open("w") as file:
            slipcover.print_coverage(coverage, outfile=file)
        terminalreporter.section("line coverage of the pure packages")
        for name, path in {**self._packages, "total": ROOT}.items():
            terminalreporter.line(f"{name:42}{_summarize(coverage['files'], path)}")
        terminalreporter.line(f"{DETAILS.name} lists the lines that did not run.")


def _summarize(files: dict[str, Any], parent: Path) -> str:
    selected = [lines for name, lines in files.items() if (ROOT / name).is_relative_to(parent)]
    executed = sum(len(lines["executed_lines"]) for lines in selected)
    total = executed + sum(len(lines["missing_lines"]) for lines in selected)
    return f"{executed / total:6.1%} of {total:6,} lines" if total else "not imported"
