"""The root command and its table of subcommands.

The top-level help is built from the table, so a subcommand is imported only when it is used.
"""

from dataclasses import dataclass
from importlib import import_module

import click
from click.shell_completion import CompletionItem

from evictd.interfaces.views.text.spelling_suggestions import suggest

SHORTCUTS = {"ps": ("get", "workloads"), "events": ("get", "events")}
EQUIVALENTS = {
    **dict.fromkeys(("evict", "delete", "stop", "kill"), "request"),
    **dict.fromkeys(("list", "ls"), "get"),
    **dict.fromkeys(("inspect", "show"), "describe"),
    **dict.fromkeys(("top", "stats"), "rank"),
    **dict.fromkeys(("pause", "cordon"), "hold"),
    **dict.fromkeys(("unpause", "uncordon", "resume"), "hold --end"),
    "cancel": "withdraw",
    "logs": "get events",
    "info": "status",
    "api-resources": "help get",
}
"""Commands of kubectl and docker, and the closest evictd command. Suggested, never run."""
LEADING_OPTIONS = (
    "-n",
    "--namespace",
    "-o",
    "--output",
    "--node",
    "--broker",
    "--config",
    "--timeout",
)
LEADING_FLAGS = ("-A", "--all-namespaces")


@dataclass(frozen=True, kw_only=True)
class Subcommand:
    """The module that implements a subcommand, and its one-line help text."""

    module: str
    summary: str


GROUPS = {
    "Inspect": {
        "status": Subcommand(
            module="status", summary="Show this node's status (the default command)."
        ),
        "get": Subcommand(
            module="get", summary="List workloads, evictions, events or other resources."
        ),
        "describe": Subcommand(module="describe", summary="Show the details of a resource."),
        "watch": Subcommand(module="watch", summary="Stream changes to resources."),
        "history": Subcommand(module="history", summary="List finished evictions."),
        "report": Subcommand(module="report", summary="Say what to fix, and list past incidents."),
        "admit": Subcommand(module="admit", summary="Exit 0 if a new job may start."),
    },
    "Preview evictions": {
        "rank": Subcommand(module="rank", summary="List workloads in eviction order."),
        "explain": Subcommand(
            module="rank", summary="Explain a workload's place in the eviction order."
        ),
        "plan": Subcommand(
            module="plan", summary="Show a workload's responder chain and deadlines."
        ),
        "kubelet": Subcommand(
            module="kubelet", summary="Show which pod a kubelet would evict next."
        ),
    },
    "Control evictions": {
        "request": Subcommand(module="request", summary="Request the eviction of a workload."),
        "drain": Subcommand(module="drain", summary="Evict every eligible workload of a node."),
        "withdraw": Subcommand(module="request", summary="Withdraw an eviction request."),
        "hold": Subcommand(module="hold", summary="Temporarily pause evictions and restores."),
        "restore": Subcommand(module="restore", summary="Restart a workload that evictd stopped."),
        "forget": Subcommand(
            module="restore", summary="Stop tracking a workload that evictd stopped."
        ),
    },
    "Run": {
        "up": Subcommand(module="run", summary="Run all workers and a broker."),
        "run": Subcommand(module="run", summary="Run one worker."),
        "reload": Subcommand(module="reload", summary="Apply the edited configuration file."),
        "wait": Subcommand(module="wait", summary="Wait until the workers protect this node."),
        "respond": Subcommand(
            module="respond", summary="Run a command or webhook before workloads are stopped."
        ),
    },
    "Set up and troubleshoot": {
        "init": Subcommand(module="init", summary="Write a starter configuration."),
        "fleet": Subcommand(module="fleet", summary="Set up a central broker for several nodes."),
        "doctor": Subcommand(
            module="doctor", summary="Diagnose the host, engine, broker and configuration."
        ),
        "health": Subcommand(module="health", summary="Exit 0 if the worker is healthy."),
        "config": Subcommand(module="config", summary="Check or show the configuration."),
        "client-config": Subcommand(module="client_config", summary="Set up an MQTT client."),
        "sign-in": Subcommand(module="sign_in", summary="Print a link to the dashboard."),
        "notify": Subcommand(module="integrations", summary="Test the notification URLs."),
        "home-assistant": Subcommand(
            module="integrations", summary="Remove evictd's devices from Home Assistant."
        ),
        "untaint": Subcommand(module="untaint", summary="Remove evictd's taint from all nodes."),
        "withdraw-native": Subcommand(
            module="withdraw_native", summary="Withdraw evictd's native requests on all nodes."
        ),
        "access-list": Subcommand(
            module="config", summary="Print the broker's access control list."
        ),
        "node-name": Subcommand(module="config", summary="Print this host's node name."),
        "schema": Subcommand(module="config", summary="Export the message schemas."),
    },
    "Simulate": {
        "demo": Subcommand(
            module="simulate", summary="Run a simulated node that runs low on memory."
        ),
        "simulate": Subcommand(
            module="simulate", summary="Run a scenario and print each decision."
        ),
        "record": Subcommand(module="simulate", summary="Record bus messages to a file."),
        "replay": Subcommand(
            module="simulate", summary="Replay a recording and compare the decisions."
        ),
    },
    "Other": {
        "completion": Subcommand(module="help", summary="Print a shell completion script."),
        "help": Subcommand(module="help", summary="Show help for a command."),
        "version": Subcommand(module="help", summary="Print the version."),
    },
}
SUBCOMMANDS = {name: subcommand for group in GROUPS.values() for name, subcommand in group.items()}
EVERYDAY = ("status", "doctor", "init", "reload", "rank", "report", "get")
"""The commands that the help lists first, instead of in their groups."""
COMMON = (
    "up",
    "sign-in",
    "client-config",
    "config",
    "explain",
    "describe",
    "history",
    "request",
    "plan",
    "drain",
    "hold",
    "restore",
    "demo",
)
"""The other commands in the default help."""
BUS_CLIENTS = {
    *GROUPS["Inspect"],
    *GROUPS["Control evictions"],
    *SHORTCUTS,
    *("rank", "explain", "plan", "reload", "wait"),
}
"""The commands that only read the bus or publish on it, so that imports take most of their time."""
SHOWS_ALL = "evictd.shows_all"
"""The key in `click.Context.meta` that makes the help list every command."""


def _split_leading_options(args: list[str]) -> tuple[list[str], list[str]]:
    """Separate the common options that precede the command from the remaining arguments."""
    index = 0
    while index < len(args):
        word = args[index]
        if word in LEADING_OPTIONS:
            index += 2
        elif word in LEADING_FLAGS or {word[:2], word.partition("=")[0]} & {*LEADING_OPTIONS}:
            index += 1  # a flag, or an option with its value attached: `-ojson`, `--node=a`
        else:
            break
    return args[:index], args[index:]


def is_bus_client(args: list[str]) -> bool:
    """Whether the arguments name one of `BUS_CLIENTS`, or no command, which means `status`."""
    _, rest = _split_leading_options(args)
    return not rest or rest[0] in BUS_CLIENTS


class LazyGroup(click.Group):
    """A click command group that imports each subcommand's module only when it is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002 - click's signature
        return list(SUBCOMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002 - click's signature
        subcommand = SUBCOMMANDS.get(cmd_name)
        if subcommand is None:
            return None
        module = import_module(f"evictd.interfaces.cli.{subcommand.module}")
        command: click.Command = getattr(module, f"{cmd_name.replace('-', '_')}_command")
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        others = {"Other common commands": list(COMMON)}
        if ctx.meta.get(SHOWS_ALL):
            others = {
                title: [name for name in group if name not in EVERYDAY]
                for title, group in GROUPS.items()
            }

        width = max(map(len, SUBCOMMANDS))
        for title, names in ({"Everyday commands": list(EVERYDAY)} | others).items():
            with formatter.section(title):
                formatter.write_dl(
                    [(name.ljust(width), SUBCOMMANDS[name].summary) for name in names]
                )

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Expand shortcuts and pass options that precede the command on to it, as kubectl does."""
        options, rest = _split_leading_options(args)
        if rest and rest[0] in SHORTCUTS:
            rest = [*SHORTCUTS[rest[0]], *rest[1:]]
        if options and not rest and not ctx.resilient_parsing:
            rest = ["status"]
        if options and rest and rest[0] in SUBCOMMANDS:
            depth = 2 if isinstance(self.get_command(ctx, rest[0]), click.Group) else 1
            rest = [*rest[:depth], *options, *rest[depth:]]
        return super().parse_args(ctx, rest)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name = args[0]
        if name in SUBCOMMANDS or ctx.resilient_parsing:
            return super().resolve_command(ctx, args)
        hint = suggest(name, (*SUBCOMMANDS, *SHORTCUTS))
        if name in EQUIVALENTS:
            hint = f" Did you mean {EQUIVALENTS[name]!r}?"
        raise click.UsageError(f"No such command {name!r}.{hint}", ctx)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete command names without importing the commands."""
        names = [name for name in SUBCOMMANDS if name.startswith(incomplete)]
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [*(CompletionItem(name, help=SUBCOMMANDS[name].summary) for name in names), *options]


@click.group(
    cls=LazyGroup,
    invoke_without_command=True,
    context_settings={"help_option_names": ["-h", "--help"]},
)
@click.version_option(
    None, "-V", "-v", "--version", package_name="evictd", message="evictd %(version)s"
)
@click.pass_context
def evictd(context: click.Context) -> None:
    """Evict container workloads when a host runs low on memory, disk, inodes or PIDs.

    Use `evictd help COMMAND` for a command's options, and `evictd help --all` for all commands.
    """
    if context.invoked_subcommand is None:
        status = evictd.get_command(context, "status")
        assert status is not None  # noqa: S101 - it is in the table
        context.invoke(status)
