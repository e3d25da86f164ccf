"""`evictd client-config`: broker connection settings for MQTT clients.

`mosquitto_pub` and `mosquitto_sub` read default arguments from *option files* in `XDG_CONFIG_HOME`.
The command writes those files, prints the settings, or prints `SCRIPT`, which writes the files on
the host when the command itself runs in a container.
"""

import os
import shlex
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

import click

from evictd.app.credentials import (
    CLIENTS,
    OPTION_FILE_SIGNATURE,
    TLS_FLAGS,
    client_options_directory,
    is_own_option_file,
    operator_address,
)
from evictd.app.single_container import is_single_container
from evictd.bus.address import PORT_MAX, Address
from evictd.bus.broker.acl import OPERATOR, VIEWER, WORKLOAD
from evictd.bus.tls import is_pem
from evictd.core import structs
from evictd.core.errors import HostError, InputError
from evictd.interfaces.cli.config_loading import load_client_config
from evictd.interfaces.cli.options import active_config_option
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.cli.parameter_types import Choice
from evictd.interfaces.views.text.formatting import STRUCTURED, format_document
from evictd.system import files
from evictd_schemas.topics import WORKERS

COMPOSE_HOST = "bus"
"""The broker's service name in the Compose files. It does not resolve on the host."""
SCRIPT = """\
(
  set -eu
  umask 077
  shared=${{XDG_CONFIG_HOME:-$HOME/.config}}
  directory={directory}
  mkdir -p -- "$directory"
  for client in {protected}; do
    file=$directory/$client
    if [ -e "$file" ] && [ "$(head -n 1 -- "$file")" != {signature} ]; then
      printf '%s was not written by evictd; use --force or --folder\\n' "$file" >&2
      exit 2
    fi
  done
  for client in {clients}; do
    file=$directory/$client
    rm -f -- "$file"
    printf %s {options} >"$file"
    printf '%s\\n' "$file"
    old=$shared/$client
    if [ -f "$old" ] && [ ! "$old" -ef "$file" ] && [ "$(head -n 1 -- "$old")" = {signature} ]; then
      rm -f -- "$old"
    fi
  done
  printf {notice} "$directory" >&2
)"""
NOTICE = (
    "Saved the broker's address and login in %s.\n"
    "mosquitto_pub and mosquitto_sub use them only if XDG_CONFIG_HOME names that directory."
)


@click.command("client-config")
@active_config_option
@click.option("--broker", help="Broker URL to print or save. Default: the configured broker.")
@click.option(
    "--folder",
    "chosen_directory",
    type=click.Path(file_okay=False, path_type=Path),
    help="Directory for mosquitto_pub/sub option files. Default: ~/.config/evictd.",
)
@click.option("--force", is_flag=True, help="Overwrite files that evictd did not write.")
@click.option(
    "--login",
    type=Choice((OPERATOR, VIEWER, WORKLOAD, *WORKERS)),
    default=OPERATOR,
    help="Broker user. Default: operator (full access). Use workload to answer `responders:`, "
    "and a worker's name to replace it.",
)
@click.option(
    "--print", "print_only", is_flag=True, help="Print host, port, user and password instead."
)
@click.option(
    "-o",
    "--output",
    type=Choice(("text", "json", "yaml", "url", "script")),
    help="Print in this format. `script` is a shell script that configures mosquitto_pub/sub.",
)
def client_config_command(
    *,
    file: Path | None,
    broker: str | None,
    chosen_directory: Path | None,
    login: str,
    output: str | None,
    force: bool,
    print_only: bool,
) -> None:
    """Print the broker's address and login, or save them for mosquitto_pub and mosquitto_sub.

    By default, writes option files that only you can read. ./pub and ./sub in the checkout run the
    clients with them.

    \b
    In a container the default is --print. To write the files on the host, run one of:
      docker compose run --rm -T cli client-config -o script | sh
      docker exec evictd evictd client-config -o script | sh
    """
    address = operator_address(load_client_config(file, broker), login)
    if login != OPERATOR and address.username == OPERATOR:
        address = replace(address, username=login, password=read_compose_password(login))
    published = find_published_address(address)
    if output == "script":
        click.echo(format_script(published or address, chosen_directory, force=force))
        return
    # Files that are written inside a container are of no use on the host, so print by default.
    if output or print_only or ((published or is_single_container()) and chosen_directory is None):
        click.echo(format_settings(published or address, output or "text"))
        return
    directory = chosen_directory or client_options_directory()
    paths = [directory / client for client in CLIENTS]
    for path in paths:
        if not force:
            check_overwritable(path)
    text = format_option_file(save_pem_files(address, directory))
    for path in paths:
        write_private_file(path, text)
        click.echo(str(path))
    remove_shared_files(directory)
    print_notice(NOTICE % directory)


def remove_shared_files(directory: Path) -> None:
    """Delete the option files that earlier releases saved in the clients' default directory.

    There, the Mosquitto clients would send evictd's login to every broker.
    """
    shared = client_options_directory().parent
    for path in (shared / client for client in CLIENTS):
        with suppress(OSError):
            text = path.read_text(encoding="utf-8", errors="replace")
            if is_own_option_file(text) and not shared.samefile(directory):
                path.unlink()


def save_pem_files(address: Address, directory: Path) -> Address:
    """Move PEM text from the TLS settings to files, since the Mosquitto clients need paths."""
    settings = address.tls_settings
    for name, value in structs.asdict(settings).items():
        if value and is_pem(value):
            path = directory.absolute() / f"evictd-{name}.pem"
            write_private_file(path, value)
            settings = structs.replace(settings, **{name: str(path)})
    return replace(address, tls_settings=settings)


def read_compose_password(login: str) -> str:
    """Read another user's password, which Compose stores next to the operator's."""
    if operator_file := os.environ.get("EVICTD_BROKERPASSWORD_FILE"):
        with suppress(OSError, ValueError):
            return Path(operator_file).with_name(f"{login}.password").read_text().strip()
    raise InputError(
        f"--login {login}: the configured credentials are the operator's; set "
        f"EVICTD_BROKERUSER={login} and EVICTD_BROKERPASSWORD_FILE"
    )


def find_published_address(address: Address) -> Address | None:
    """Return the Compose broker's address as seen from the host, or None for other brokers."""
    port = os.environ.get("EVICTD_PORT")
    if address.host != COMPOSE_HOST or not port:
        return None
    if not port.isdecimal() or not 0 < int(port) <= PORT_MAX:
        raise InputError(
            f"EVICTD_PORT is {port!r}; set it to the port that `docker compose port bus 1883` shows"
        )
    return replace(address, host="127.0.0.1", port=int(port))


def format_settings(address: Address, output: str) -> str:
    """Format the address and credentials as `text`, `json`, `yaml` or `url`."""
    if output == "url":
        parts = (address.username, address.password)
        login = ":".join(quote(part, safe="") for part in parts if part is not None)
        return address.url.replace("://", f"://{login}@") if login else address.url
    settings = {
        "host": address.host,
        "port": address.port,
        "user": address.username,
        "password": address.password,
    }
    if output in STRUCTURED:
        return format_document(settings | {"tls": address.tls}, output)
    if address.tls:
        settings["tls"] = "true"
    return "\n".join(f"{name}: {value}" for name, value in settings.items() if value is not None)


def format_script(address: Address, directory: Path | None, *, force: bool) -> str:
    """Return a POSIX shell script that writes the option files on the host that runs it."""
    return SCRIPT.format(
        directory=shlex.quote(str(directory)) if directory else "$shared/evictd",
        protected="" if force else " ".join(CLIENTS),
        clients=" ".join(CLIENTS),
        signature=shlex.quote(OPTION_FILE_SIGNATURE.strip()),
        notice=shlex.quote(f"{NOTICE}\n"),
        options=shlex.quote(format_option_file(address)),
    )


def format_option_file(address: Address) -> str:
    """Return the contents of a Mosquitto client option file, one option per line."""
    options = [f"-h {address.host}", f"-p {address.port}", "-V 5"]
    if address.username is not None:
        options.append(f"-u {address.username}")
    if address.password is not None:
        options.append(f"-P {address.password}")
    if address.tls and address.tls_settings.ca is None:
        options.append("--tls-use-os-certs")
    for name, value in structs.asdict(address.tls_settings).items():
        if value and is_pem(value):
            raise InputError(f"-o script needs brokerTls.{name} as a path; use --folder instead")
        if value:
            options.append(f"{TLS_FLAGS[name]} {Path(value).absolute()}")
    return OPTION_FILE_SIGNATURE + "\n".join(options) + "\n"


def check_overwritable(path: Path) -> None:
    """Raise `InputError` if `path` exists and was not written by this command."""
    try:
        text = path.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return
    except OSError as error:
        raise HostError(f"{path}: cannot be read: {error.strerror}") from error
    if not is_own_option_file(text):
        raise InputError(
            f"{path} was not written by evictd; use --force to overwrite it, or --folder "
            "to write to another directory and point XDG_CONFIG_HOME at that"
        )


def write_private_file(path: Path, text: str) -> None:
    """Atomically write a file that only the current user can read."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        files.write_atomically(path, text.encode(), durable=True)
    except OSError as error:
        raise HostError(f"{path}: cannot be written: {error.strerror}") from error
