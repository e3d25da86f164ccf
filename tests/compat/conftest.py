"""The directories of files that each release wrote. Their keys and passwords protect nothing.

`release-0.1.0` is from commit 2e57aeb. Commit dfc5592 was released with the same version number.
"""

from pathlib import Path

import pytest

FIXTURES = Path(__file__).parents[1] / "fixtures"


def for_releases_with(file: str) -> pytest.MarkDecorator:
    """Run a test with each `release` directory that has the file."""
    directories = sorted(path.parent for path in FIXTURES.glob(f"release-*/{file}"))
    assert directories, f"no release has {file}"
    return pytest.mark.parametrize("release", directories, ids=lambda path: path.name)
