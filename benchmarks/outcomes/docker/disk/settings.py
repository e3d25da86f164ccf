"""evictd's configuration: the file from `evictd init`, edited as the README recommends."""

from typing import Any

import yaml

from benchmarks.outcomes.docker.disk.project import UNLISTED
from benchmarks.outcomes.docker.names import PROJECT
from lab.paths import ROOT

CLEANUP_PAGE = ROOT / "docs/guides/image-cleanup.md"


def read_cleanup_example() -> dict[str, Any]:
    """Return the `reclaim` settings in the first YAML block of the manual's page."""
    block = CLEANUP_PAGE.read_text().partition("```yaml\n")[2].partition("```")[0]
    return dict(yaml.safe_load(block)["reclaim"])


def edit_configuration(starter: str, webhook: str, *, has_image_cleanup: bool) -> str:
    settings = yaml.safe_load(starter)
    del settings["workloads"][f"{PROJECT}/{UNLISTED}"]
    cleanup = read_cleanup_example() if has_image_cleanup else {}
    settings |= {
        "mode": "act",
        "reclaim": {"truncateLogs": {"enabled": True}, **cleanup},
        "notifications": {"urls": [webhook]},
    }
    return yaml.safe_dump(settings)
