"""Error output and exit codes of the CLI entry point."""

import pytest

from evictd.core.errors import Bug, EvictdError, HostError
from evictd.interfaces import cli


def exit_code_for(error: EvictdError, monkeypatch: pytest.MonkeyPatch) -> object:
    """Run `main` with a command that raises `error`."""

    def fail() -> None:
        try:
            [].pop()
        except IndexError as cause:
            raise error from cause

    monkeypatch.setattr(cli, "evictd", fail)
    monkeypatch.setattr("sys.argv", ["evictd", "version"])
    with pytest.raises(SystemExit) as ended:
        cli.main()
    return ended.value.code


def test_bug_prints_a_traceback(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert exit_code_for(Bug("it cannot be; please report this bug"), monkeypatch) == Bug.exit_code
    stderr = capsys.readouterr().err
    assert "[].pop()" in stderr
    assert stderr.endswith(
        "IndexError: pop from empty list\nevictd: it cannot be; please report this bug\n"
    )


def test_other_errors_print_only_the_message(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert exit_code_for(HostError("the disk is full"), monkeypatch) == HostError.exit_code
    assert capsys.readouterr().err == "evictd: the disk is full\n"
