"""The `help`, `version` and `completion` commands."""

from importlib.metadata import version

import click
from click.shell_completion import BashComplete, FishComplete, ShellComplete, ZshComplete

from evictd.interfaces.cli.commands import SHORTCUTS, SHOWS_ALL
from evictd.interfaces.cli.output import output_option, print_result
from evictd.interfaces.cli.parameter_types import Choice
from evictd.interfaces.views.text.formatting import STRUCTURED, Output

SHELLS: dict[str, type[ShellComplete]] = {
    "bash": BashComplete,
    "zsh": ZshComplete,
    "fish": FishComplete,
}


@click.command("completion")
@click.argument("shell", type=Choice(SHELLS))
@click.pass_context
def completion_command(context: click.Context, shell: str) -> None:
    """Print a shell completion script. Load it from your shell's startup file:

    \b
      bash:  source <(evictd completion bash)
      zsh:   source <(evictd completion zsh)
      fish:  evictd completion fish | source
    """
    root = context.find_root().command
    click.echo(SHELLS[shell](root, {}, "evictd", "_EVICTD_COMPLETE").source())


@click.command("help")
@click.argument("words", metavar="[COMMAND]...", nargs=-1)
@click.option("-a", "--all", "shows_all", is_flag=True, help="List all commands.")
@click.pass_context
def help_command(context: click.Context, words: tuple[str, ...], *, shows_all: bool) -> None:
    """Show help for evictd or for COMMAND."""
    context = context.find_root()
    context.meta[SHOWS_ALL] = shows_all
    for word in words:
        if isinstance(context.command, click.Group):
            name, child, _ = context.command.resolve_command(
                context, [*SHORTCUTS.get(word, (word,))]
            )
            if child is not None:
                context = click.Context(child, info_name=name, parent=context)
    click.echo(context.get_help())


@click.command("version")
@output_option(Output.TABLE, *STRUCTURED)
def version_command(output: str) -> None:
    """Print the version of this program."""
    number = version("evictd")
    print_result(output, {"version": number}, f"evictd {number}")
