"""Load the configuration that a command's options select, and print its warnings."""

import os
from pathlib import Path

import click

from evictd.app import config_files
from evictd.app.config_examination import AcceptedConfig, RejectedConfig, examine_config
from evictd.app.last_used_file import find_last_used_file
from evictd.app.reloader import StartupConfig
from evictd.config import ConfigProblem, ConfigurationError, Loaded, load
from evictd.config.loader import load_valid_sections
from evictd.core.redaction import redact
from evictd_schemas.configuration import Configuration

KEEP_LAST_VALID = "EVICTD_KEEP_LAST_VALID_CONFIG"


def load_config(file: Path | None, *, kubelet: bool = False, **flags: str | None) -> Loaded:
    """Load the configuration from the file, environment and flags; print warnings to stderr."""
    examined = examine_config(file, flags, kubelet=kubelet)
    print_warnings(_list_warnings(examined))
    if isinstance(examined, RejectedConfig):
        raise examined.error
    return examined.loaded


def load_config_quietly(file: Path | None, **flags: str | None) -> Configuration:
    """Load the file as it is, without warnings or regard to its last valid content."""
    if file is None:
        return load(None, variables=os.environ, flags=flags).configuration
    return config_files.read_config(file).parse(flags).configuration


def load_startup_config(
    file: Path | None, *, only_reports: bool = False, warns: bool = True, **flags: str | None
) -> tuple[Loaded, StartupConfig]:
    """Load the configuration of a worker process.

    With `EVICTD_KEEP_LAST_VALID_CONFIG`, an unusable file is replaced by its last valid content. If
    there is none, a gateway (`only_reports`) starts with the valid sections, to report the error.
    Without `warns`, problems that do not prevent the start are left to another process.
    """
    examined = examine_config(file, flags)
    if warns:
        print_warnings(_list_warnings(examined))
    if isinstance(examined, AcceptedConfig):
        return examined.loaded, StartupConfig(text=examined.text, flags=flags)
    text, error = examined.text, examined.error
    if os.environ.get(KEEP_LAST_VALID) != "true":
        raise error
    if examined.last_valid is not None:
        text = examined.last_valid
        loaded, substitute = text.parse(flags), "the last valid file"
    elif (
        only_reports
        and text is not None
        and isinstance(error, ConfigurationError)
        and all(item.path[:1] != ("gateway",) for item in error.problems)
    ):
        loaded = load_valid_sections(text.text, error, os.environ, flags)
        substitute = "its valid sections"
    else:
        raise error
    if warns:
        _warn_once(f"{error}\nwarning: using {substitute} instead")
    return loaded, StartupConfig(text=text, flags=flags, error=str(error))


def load_running_config(file: Path | None, broker: str | None) -> Configuration:
    """Load `file` for a command that operates the workers, which must work despite a typo."""
    return select_running_config(file, examine_config(file, {"broker": broker}), broker)


def select_running_config(
    file: Path | None, examined: AcceptedConfig | RejectedConfig, broker: str | None
) -> Configuration:
    """Return the examined configuration, or the last valid content in place of an unusable file.

    If there is none, the defaults are used, provided that the broker is named elsewhere: the
    command must not reach another one by mistake. A mistyped `--config` remains an error.
    """
    if isinstance(examined, RejectedConfig) and examined.last_valid is None:
        is_known = examined.text is not None or (file is not None and config_files.is_default(file))
        if is_known and (broker or os.environ.get("EVICTD_BROKER")):
            configuration = load_config_quietly(None, broker=broker)
            _warn_once(f"{examined.error}\nwarning: using the default configuration instead")
            return configuration
    return _select_current_or_last_valid(examined, broker)


def load_client_config(file: Path | None, broker: str | None) -> Configuration:
    """Load `file` and print its warnings, or use its last valid content if it is unusable."""
    examined = examine_config(file, {"broker": broker})
    print_warnings(_list_warnings(examined))
    return _select_current_or_last_valid(examined, broker)


def load_active_config(file: Path | None, broker: str | None) -> Configuration:
    """Load the result of `find_active_file`, or its last valid content if it is unusable."""
    examined = examine_config(find_active_file(file), {"broker": broker})
    return _select_current_or_last_valid(examined, broker)


def find_active_file(file: Path | None) -> Path | None:
    """Return `file`, or by default the file that evictd last started with on this host."""
    return file or find_last_used_file()


def _select_current_or_last_valid(
    examined: AcceptedConfig | RejectedConfig, broker: str | None
) -> Configuration:
    if isinstance(examined, AcceptedConfig):
        return examined.loaded.configuration
    if examined.last_valid is None:
        raise examined.error
    configuration = examined.last_valid.parse({"broker": broker}).configuration
    _warn_once(f"{examined.error}\nwarning: using the last valid configuration instead")
    return configuration


def _list_warnings(examined: AcceptedConfig | RejectedConfig) -> tuple[ConfigProblem, ...]:
    if isinstance(examined, AcceptedConfig):
        return examined.loaded.warnings
    return examined.error.warnings if isinstance(examined.error, ConfigurationError) else ()


def print_warnings(warnings: tuple[ConfigProblem, ...]) -> None:
    """Print each configuration warning to stderr."""
    for warning in warnings:
        click.echo(f"warning: {warning}", err=True)


def _warn_once(message: str) -> None:
    """Print a warning unless this command, which may load the file twice, already has."""
    context = click.get_current_context(silent=True)
    if context is not None and not context.meta.get(message):
        context.meta[message] = True
        click.echo(f"warning: {redact(message)}", err=True)
