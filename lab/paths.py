"""Locations in the repository."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PROGRAMS = ROOT / "lab/programs"
"""Workloads and clients that run as programs of their own, often mounted into a container."""
