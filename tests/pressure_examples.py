"""The walkthrough's table of example messages, and the command that publishes them."""

import re
from pathlib import Path
from typing import NamedTuple

WALKTHROUGH = (Path(__file__).parents[1] / "docs/walkthrough.md").read_text()


class PressureExample(NamedTuple):
    name: str
    signal: str
    event: str
    victim: str


EXAMPLES = [
    PressureExample(*row)
    for row in re.findall(
        r"^\| `(\S+)\.json` \| `(\S+)` \|.*\| `(\w+)` \| `(\S+)` \|$", WALKTHROUGH, re.MULTILINE
    )
]
(PUBLISH_ALL,) = re.findall(r"^for resource in .*?^done$", WALKTHROUGH, re.MULTILINE | re.DOTALL)
