"""Load the configuration that a command's options select, and print its warnings.

evictd keeps a copy of the *last valid* content of its file, so that a typo does not disable the
workers or the commands that operate them. The loaders differ in whether they fall back to that
copy, and in whether they print warnings. A *reference* is another file that the configuration
names, and `is_reference` means that only such a file is unusable.
"""

import os
from pathlib import Path

import click

from evictd.app import config_files
from evictd.app.config_check import AcceptedConfig, RejectedConfig, check_config_file
from evictd.app.reloader import StartupConfig
from evictd.config import ConfigProblem, ConfigurationError, Loaded, load
from evictd.config.loader import load_valid_sections
from evictd.config.overrides import BROKER_KEYS
from evictd.core.text.redaction import redact
from evictd_schemas.configuration import Configuration


def load_config(file: Path | None, *, kubelet: bool = False, **flags: str | None) -> Loaded:
    """Load the configuration from the file, environment and flags; print warnings to stderr."""
    checked = check_config_file(file, flags, kubelet=kubelet, reads_tls=False)
    print_warnings(_list_warnings(checked))
    if isinstance(checked, RejectedConfig):
        raise checked.error
    return checked.loaded


def load_config_quietly(file: Path | None, **flags: str | None) -> Configuration:
    """Load the file without printing warnings, and without falling back to its last valid copy."""
    if file is None:
        return load(None, variables=os.environ, flags=flags).configuration
    return config_files.read_config(file).parse(flags).configuration


def load_startup_config(
    file: Path | None,
    *,
    only_reports: bool = False,
    needs_broker: bool = False,
    warns: bool = True,
    **flags: str | None,
) -> tuple[Loaded, StartupConfig]:
    """Load the configuration of a worker process.

    With `EVICTD_KEEP_LAST_VALID_CONFIG`, an unusable file is replaced by its last valid content. If
    there is none, a gateway (`only_reports`) starts with the valid sections, to report the error.
    Without `warns`, problems that do not prevent the start are left to another process.
    With `needs_broker`, the process does not start without a usable login.
    """
    checked = check_config_file(file, flags)
    if warns:
        print_warnings(_list_warnings(checked))
    if isinstance(checked, AcceptedConfig):
        startup = StartupConfig(text=checked.text, flags=flags, contents=checked.contents)
        return checked.loaded, startup
    text, error, fallback = checked.text, checked.error, checked.fallback
    if not config_files.keeps_last_valid():
        raise error
    if fallback is not None and (fallback.has_broker or not needs_broker):
        if warns:
            _warn_of_fallback(checked, "the last valid file")
        return fallback.loaded, StartupConfig(
            text=fallback.text,
            flags=flags,
            error="" if checked.is_reference else str(error),
            contents=fallback.contents,
            reference_error=fallback.describe_errors(),
        )
    if not (only_reports and text is not None and isinstance(error, ConfigurationError)):
        raise error
    if any(item.path and item.path[0] in ("gateway", *BROKER_KEYS) for item in error.problems):
        raise error
    loaded = load_valid_sections(text.text, error, os.environ, flags)
    if warns:
        _warn_of_fallback(checked, "its valid sections")
    return loaded, StartupConfig(text=text, flags=flags, error=str(error))


def load_running_config(file: Path | None, broker: str | None) -> Configuration:
    """Load `file` for a command that operates the workers, which must work despite a typo."""
    return select_running_config(file, check_config_file(file, {"broker": broker}), broker)


def select_running_config(
    file: Path | None, checked: AcceptedConfig | RejectedConfig, broker: str | None
) -> Configuration:
    """Return the checked configuration, or the last valid content in place of an unusable file.

    Without a last valid copy, use the defaults, but only if `--broker` or `EVICTD_BROKER` names the
    broker. Otherwise the command could reach the wrong one. A `--config` path that does not exist
    remains an error.
    """
    if isinstance(checked, RejectedConfig) and checked.fallback is None:
        is_known = checked.text is not None or (file is not None and config_files.is_default(file))
        if is_known and (broker or os.environ.get("EVICTD_BROKER")):
            configuration = load_config_quietly(None, broker=broker)
            _warn_once(f"{checked.error}\nwarning: using the default configuration instead")
            return configuration
    return _select_current_or_last_valid(checked)


def load_client_config(file: Path | None, broker: str | None) -> Configuration:
    """Load `file` and print its warnings, or use its last valid content if it is unusable."""
    checked = check_config_file(file, {"broker": broker})
    print_warnings(_list_warnings(checked))
    return _select_current_or_last_valid(checked)


def load_active_config(file: Path | None, broker: str | None) -> Configuration:
    """Load `file`, or its last valid content if it is unusable."""
    checked = check_config_file(file, {"broker": broker})
    return _select_current_or_last_valid(checked)


def _select_current_or_last_valid(checked: AcceptedConfig | RejectedConfig) -> Configuration:
    if isinstance(checked, AcceptedConfig):
        return checked.loaded.configuration
    if checked.fallback is None:
        raise checked.error
    _warn_of_fallback(checked, "the last valid configuration")
    return checked.fallback.loaded.configuration


def _warn_of_fallback(checked: RejectedConfig, substitute: str) -> None:
    if not checked.is_reference:
        _warn_once(f"{checked.error}\nwarning: using {substitute} instead")
    if checked.fallback is not None and checked.fallback.errors:
        _warn_once(checked.fallback.describe_errors())


def _list_warnings(checked: AcceptedConfig | RejectedConfig) -> tuple[ConfigProblem, ...]:
    if isinstance(checked, AcceptedConfig):
        return checked.loaded.warnings
    return checked.error.warnings if isinstance(checked.error, ConfigurationError) else ()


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
