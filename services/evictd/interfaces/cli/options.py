"""Options shared by several commands."""

import os
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from evictd.app import config_files
from evictd.interfaces.cli.parameter_types import Command


def config_option(command: Command, *, is_active: bool = False) -> Command:
    """Add `--config FILE`. With `is_active`, default to the file that this host's evictd uses."""

    def select(context: click.Context, option: click.Parameter, file: Path | None) -> Path | None:
        selected = _select_file(context, option, file)
        return config_files.find_last_used_file() if is_active and selected is None else selected

    default = "the file that evictd uses on this host" if is_active else "built-in settings"
    return click.option(
        "--config",
        "file",
        # An unreadable file is accepted, because evictd may have a copy of its last valid content.
        type=click.Path(readable=False, path_type=Path),
        metavar="FILE",
        envvar="EVICTD_CONFIG",
        callback=select,
        help="Configuration file. Default: EVICTD_LOCAL_CONFIG if it exists, else EVICTD_CONFIG, "
        f"else {default}.",
    )(command)


def active_config_option(command: Command) -> Command:
    """Add `--config FILE` to a command that operates the evictd on this host."""
    return config_option(command, is_active=True)


def _select_file(context: click.Context, option: click.Parameter, file: Path | None) -> Path | None:
    is_default = context.get_parameter_source(option.name or "") is ParameterSource.ENVIRONMENT
    if file is None:
        return None
    if is_default:  # Docker mounts a directory in place of a missing file.
        return config_files.select_file(file)
    if os.path.isdir(file):  # noqa: PTH112 - never raises
        raise click.BadParameter(f"File {str(file)!r} is a directory.")
    return file


def process_options(command: Command) -> Command:
    """Add `--config`, `--broker` and `--node` to a command that starts workers."""
    command = click.option("--node", help="Node name of this host.")(command)
    command = click.option(
        "--broker", help="Broker URL, such as mqtt://127.0.0.1:1883, or `owned` to run a local one."
    )(command)
    return config_option(command)


def namespace_options(argument: str | None = None) -> Callable[[Command], Command]:
    """Add the `--namespace` and `--all-namespaces` options to a command.

    With `argument`, the namespace is prefixed to that workload name parameter. Without it, the
    command receives `namespace`, which is None for all namespaces.
    """

    def decorate(command: Command) -> Command:
        @click.option("-n", "--namespace", help="Only this namespace (Compose project).")
        @click.option("-A", "--all-namespaces", is_flag=True, help="All namespaces (the default).")
        @wraps(command)
        def call(*args: Any, namespace: str | None, all_namespaces: bool, **rest: Any) -> Any:
            # Click leaves the `=` of `-n=shop` in the value.
            scope = None if all_namespaces or namespace is None else namespace.removeprefix("=")
            if argument is None:
                return command(*args, namespace=scope, **rest)
            rest[argument] = qualify_optional(rest[argument], scope)
            return command(*args, **rest)

        return call

    return decorate


def qualify(name: str, namespace: str | None) -> str:
    """Return `namespace/name` for a resource name and the optional `--namespace` value.

    Raises `click.UsageError` if the name already includes a different namespace.
    """
    if namespace is None:
        return name
    if "/" not in name:
        return f"{namespace}/{name}"
    if name.split("/")[-2] != namespace:
        raise click.UsageError(f"{name!r} is not in namespace {namespace!r}; omit one of the two.")
    return name


def qualify_optional(name: str | None, namespace: str | None) -> str | None:
    """Prefix an optional workload name with the `--namespace` value.

    A namespace without a name is rejected, because the command would affect all namespaces.
    """
    if name is None and namespace is not None:
        raise click.UsageError("With this command, --namespace requires a workload name.")
    return None if name is None else qualify(name, namespace)
