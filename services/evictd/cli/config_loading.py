"""Load the configuration that a command's options select, and print its warnings."""

import os
from collections.abc import Mapping
from pathlib import Path

import click

from evictd.app import config_files
from evictd.app.config_files import ConfigText
from evictd.app.credentials import state_directory_of
from evictd.app.host_discovery import last_config_path
from evictd.app.reloader import StartupConfig
from evictd.config import ConfigProblem, ConfigurationError, Loaded, load
from evictd.config.loader import load_valid_sections
from evictd_schemas.configuration import Configuration

KEEP_LAST_VALID = "EVICTD_KEEP_LAST_VALID_CONFIG"


def load_config(file: Path | None, *, kubelet: bool = False, **flags: str | None) -> Loaded:
    """Load the configuration from the file, environment and flags; print warnings to stderr."""
    return _parse_and_warn(_read(file), flags, kubelet=kubelet)


def load_config_quietly(file: Path | None, **flags: str | None) -> Configuration:
    """Load the configuration without printing warnings, for commands that start no worker."""
    return _parse(_read(file), flags).configuration


def load_startup_config(
    file: Path | None, *, only_reports: bool = False, warns: bool = True, **flags: str | None
) -> tuple[Loaded, StartupConfig]:
    """Load the configuration of a worker process.

    With `EVICTD_KEEP_LAST_VALID_CONFIG`, an invalid file is replaced by its last valid content. If
    there is none, a gateway (`only_reports`) starts with the valid sections, to report the error.
    Without `warns`, problems that do not prevent the start are left to another process.
    """
    text, parse = _read(file), _parse_and_warn if warns else _parse
    try:
        return parse(text, flags), StartupConfig(text=text, flags=flags)
    except ConfigurationError as error:
        if text is None or os.environ.get(KEEP_LAST_VALID) != "true":
            raise
        if (last_valid := config_files.find_last_valid(text, error)) is not None:
            text, loaded, substitute = last_valid, _parse(last_valid, flags), "the last valid file"
        elif only_reports and all(item.path[:1] != ("gateway",) for item in error.problems):
            loaded = load_valid_sections(text.text, error, os.environ, flags)
            substitute = "its valid sections"
        else:
            raise
        if warns:
            _warn_once(f"{error}\nwarning: using {substitute} instead")
        return loaded, StartupConfig(text=text, flags=flags, error=str(error))


def load_running_config(file: Path | None, broker: str | None) -> Configuration:
    """Load `file` for a command that operates the workers, which must work despite a typo.

    An invalid file is replaced by its last valid content. If there is none, the defaults are used,
    provided that the broker is named elsewhere: the command must not reach another one by mistake.
    """
    current = _read(file)
    try:
        return _parse(current, {"broker": broker}).configuration
    except ConfigurationError as error:
        text = None if current is None else config_files.find_last_valid(current, error)
        if file is None or not (text or broker or os.environ.get("EVICTD_BROKER")):
            raise
        configuration = _parse(text, {"broker": broker}).configuration
        substitute = "last valid" if text else "default"
        _warn_once(f"{error}\nwarning: using the {substitute} configuration instead")
        return configuration


def is_valid_config(file: Path | None, broker: str | None) -> bool:
    """Return whether `load_running_config` uses the file itself instead of a substitute."""
    try:
        load_config_quietly(file, broker=broker)
    except ConfigurationError:
        return False
    return True


def find_active_file(file: Path | None) -> Path | None:
    """Return `file`, or by default the file that evictd last started with on this host."""
    return file or last_config_path(state_directory_of(load_config_quietly(None)))


def load_active_config(file: Path | None, broker: str | None) -> Configuration:
    """Load `file`, or by default the file that evictd last started with on this host."""
    return load_config_quietly(find_active_file(file), broker=broker)


def print_warnings(warnings: tuple[ConfigProblem, ...]) -> None:
    """Print each configuration warning to stderr."""
    for warning in warnings:
        click.echo(f"warning: {warning}", err=True)


def _warn_once(message: str) -> None:
    """Print a warning unless this command, which may load the file twice, already has."""
    context = click.get_current_context(silent=True)
    if context is not None and not context.meta.get(message):
        context.meta[message] = True
        click.echo(f"warning: {message}", err=True)


def _read(file: Path | None) -> ConfigText | None:
    return None if file is None else config_files.read_config(file)


def _parse(
    text: ConfigText | None, flags: Mapping[str, str | None], *, kubelet: bool = False
) -> Loaded:
    if text is None:
        return load(None, variables=os.environ, flags=flags, kubelet=kubelet)
    return text.parse(flags, kubelet=kubelet)


def _parse_and_warn(
    text: ConfigText | None, flags: Mapping[str, str | None], *, kubelet: bool = False
) -> Loaded:
    try:
        config = _parse(text, flags, kubelet=kubelet)
    except ConfigurationError as error:
        print_warnings(error.warnings)
        raise
    print_warnings(config.warnings)
    return config
