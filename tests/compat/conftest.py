"""The directories of files that each release wrote. Their keys and passwords protect nothing.

`release-0.1.0` is from commit 2e57aeb. Commit dfc5592 was released with the same version number.
`release-0.2.0` is from commit 20a3597, `release-0.3.0` from 35c1d20, and `release-0.5.2` from
27bd78b. The last two state directories were written with the single container's settings for the
broker and configuration. `release-0.6.0` is from ec25783, and `release-0.7.0` from 0193d45. Of
their state directories, they have the journals and the files that were new in each release.
`release-0.8.0` is from 758996d, and has the files whose format was new or changed. So does
`release-0.9.0`, whose `restarts.json` is that of 0.8.0 with the new fields set. `release-0.10.0`
has the journals, a recording and the two files that were new.
"""

import json
from datetime import datetime
from pathlib import Path

import pytest

FIXTURES = Path(__file__).parents[1] / "fixtures"


def read_recording_time(release: Path) -> datetime:
    """Return when a release's recording began, which is shortly before it wrote its other files."""
    header = (release / "recording.jsonl").read_text().partition("\n")[0]
    return datetime.fromisoformat(json.loads(header)["time"])


def for_releases_with(file: str) -> pytest.MarkDecorator:
    """Run a test with each `release` directory that has the file."""
    directories = sorted(path for path in FIXTURES.glob("release-*") if (path / file).exists())
    assert directories, f"no release has {file}"
    return pytest.mark.parametrize("release", directories, ids=lambda path: path.name)
