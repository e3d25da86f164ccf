"""Detect the optional Apprise package without importing it."""

from importlib.util import find_spec

NOT_INSTALLED = (
    "Apprise is not installed; in the evictd checkout, run: pip install '.[notifications]'"
)


def is_installed() -> bool:
    return find_spec("apprise") is not None
