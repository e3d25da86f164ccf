"""Run the walkthrough's own blocks against a running evictd, and compare their output.

A `console` block is what the watching terminal shows, and a `text` block is the output of the
commands before it.
"""

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.pressure_examples import WALKTHROUGH

from lab.paths import ROOT
from lab.worker_processes import until

BLOCK = re.compile(r"```(sh|console|text)\n(.*?)```", re.DOTALL)
INTRODUCTION, *_PARTS = re.split(r"\n### (.*)\n", WALKTHROUGH.partition("## More to try")[0])
SECTIONS = dict(zip(_PARTS[::2], map(BLOCK.findall, _PARTS[1::2]), strict=True))
((_, WATCH),) = BLOCK.findall(INTRODUCTION)
BLOCK_SECONDS = 150
END = "end of block\n"


@dataclass
class Terminal:
    """A shell, and the file with its output."""

    process: subprocess.Popen[str]
    file: Path

    def type(self, commands: str) -> None:
        print(commands, file=self.process.stdin, flush=True)

    def run(self, commands: str) -> str:
        """Run commands to their end, and return their output."""
        start = len(self.file.read_text())
        self.type(f"{{\n{commands}\n}} </dev/null; echo {END}")

        def has_ended() -> bool:
            assert self.process.poll() is None, f"{commands}\n{self.file.read_text()}"
            return self.file.read_text()[start:].endswith(END)

        until(commands, has_ended, BLOCK_SECONDS)
        return self.file.read_text()[start:].removesuffix(END)


@dataclass(kw_only=True)
class Reader:
    """A user in the checkout. `evictd` is the deployment's command, and `prefix` starts a shell."""

    directory: Path
    environment: Mapping[str, str]
    evictd: str
    prefix: Sequence[str] = ()
    checkout: Path = ROOT

    def follow(self, titles: Sequence[str]) -> None:
        """Run each section in a new shell, while one terminal watches them all."""
        expected: list[str] = []
        with self.open_terminal("watch") as watcher:
            self.subscribe(watcher, WATCH, "demo-try")
            for title in titles:
                with self.open_terminal("commands") as terminal:
                    output = ""
                    for language, text in SECTIONS[title]:
                        if language == "sh":
                            output = terminal.run(text)
                        elif language == "text":
                            assert output == text, f"{title}:\n{output}"
                        else:
                            expected += text.splitlines()
                            expect_events(watcher, title, expected)

    def subscribe(self, watcher: Terminal, command: str, node: str) -> None:
        """Start a command that prints the node's events, and wait until it receives them."""
        watcher.type(command)
        with self.open_terminal("commands") as terminal:

            def is_subscribed() -> bool:
                terminal.run(f"./pub -t evictd/v1/{node}/events/tester/Probe -n")
                return "Probe" in watcher.file.read_text()

            until("the events are watched", is_subscribed)

    @contextmanager
    def open_terminal(self, name: str) -> Iterator[Terminal]:
        file = self.directory / f"{name}.txt"
        with (
            file.open("w") as output,
            subprocess.Popen(
                [*self.prefix, "sh", "-e"],
                cwd=ROOT,
                env=self.environment,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                text=True,
                start_new_session=True,
            ) as process,
        ):
            try:
                terminal = Terminal(process, file)
                terminal.type(f"cd {shlex.quote(str(self.checkout))}")
                terminal.type(f'evictd() ({self.evictd} "$@")')
                yield terminal
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


def expect_events(watcher: Terminal, title: str, expected: list[str]) -> None:
    def read() -> list[str]:
        lines = watcher.file.read_text().split("\n")[:-1]
        return [line for line in lines if "Probe" not in line]

    try:
        until(f"the events of {title!r} arrive", lambda: len(read()) >= len(expected))
    finally:
        assert read() == expected, "\n".join((f"{title}:", *read()[-15:]))
