"""Timeout scaling for slow hosts, such as the emulated guest."""

import os

TIMEOUT_FACTOR = float(os.environ.get("LAB_TIMEOUT_FACTOR", "1"))
"""Multiplier applied to test timeouts."""
