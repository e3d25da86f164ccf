"""Measure this checkout and another one in the same run, for `--baseline`."""

import argparse
from collections.abc import Mapping

CURRENT, BASELINE = "this checkout", "baseline"
ORDER = (BASELINE, CURRENT, CURRENT, BASELINE)
"""A steady drift in the machine's load affects both alike."""


def check_options(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    """Exit if `--baseline` names no checkout, or comes with an option that it would ignore."""
    if options.baseline is None:
        return
    if not (options.baseline / "services/evictd").is_dir():
        parser.error(f"--baseline: {options.baseline} is not the root of an evictd checkout")
    if options.compose or options.separate or options.dashboards is not None:
        parser.error("--baseline runs `evictd up`; omit --compose, --separate and --dashboards")


def print_ratio(values: Mapping[str, float]) -> None:
    print(f"{CURRENT} / {BASELINE}: {values[CURRENT] / values[BASELINE]:.2f}")
