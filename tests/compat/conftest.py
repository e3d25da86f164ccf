"""The directories of files that each release wrote. Their keys and passwords protect nothing.

`release-0.1.0` is from commit 2e57aeb. Commit dfc5592 was released with the same version number.
"""

from pathlib import Path

import pytest

FIXTURES = Path(__file__).parents[1] / "fixtures"


@pytest.fixture(params=["0.1.0", "dfc5592"])
def release(request: pytest.FixtureRequest) -> Path:
    return FIXTURES / f"release-{request.param}"
