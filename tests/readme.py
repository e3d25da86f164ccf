"""Run the README's publish-and-subscribe blocks against a running evictd, as a reader would."""

import re

from tests.walkthrough import BLOCK, Reader, expect_events

from lab.paths import ROOT

README = (ROOT / "README.md").read_text()
SECTION = README.partition("\n## Publish and subscribe\n")[2].partition("\n## ")[0]
(CONNECT_UNDER_UP,) = re.findall(r"Under `./up`, replace the first line with `(.*?)`", SECTION)
VARYING = re.compile(r"[0-9a-f-]{36}|[0-9-]{10}T[0-9:]{8}Z")
"""A UID or a time, which differs in every run."""


def follow_readme(reader: Reader, *, is_under_up: bool) -> None:
    """Run the blocks in order, and compare the subscriber's and the commands' output."""
    (_, first), *blocks = BLOCK.findall(SECTION)
    connect, subscribe = first.splitlines()

    with reader.open_terminal("watch") as watcher, reader.open_terminal("publish") as terminal:
        assert "Saved the broker" in terminal.run(CONNECT_UNDER_UP if is_under_up else connect)
        reader.subscribe(watcher, subscribe, "demo-7")

        expected: list[str] = []
        output = ""
        for language, text in blocks:
            if language == "sh":
                output = terminal.run(text)
            elif language == "text":
                assert VARYING.sub("…", output) == VARYING.sub("…", text)
            else:
                expected += text.splitlines()
                expect_events(watcher, "the README", expected)
        assert expected[-1].endswith("/Evicted")
