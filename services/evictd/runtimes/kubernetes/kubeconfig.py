"""Read and merge kubeconfig files as kubectl does, with the fields that lightkube omits."""

import os
from pathlib import Path
from typing import Any, Literal, NamedTuple

import msgspec
import yaml
from lightkube.config import models
from msgspec import Struct, field

from evictd.core.errors import InputError


class Extension(Struct):
    name: str
    extension: Any = None


class Cluster(models.Cluster):
    proxy_url: str | None = field(name="proxy-url", default=None)
    tls_server_name: str | None = field(name="tls-server-name", default=None)
    extensions: list[Extension] | None = None


class Plugin(models.UserExec):
    provide_cluster_info: bool | None = field(name="provideClusterInfo", default=None)
    interactive_mode: Literal["Never", "IfAvailable", "Always", ""] | None = field(
        name="interactiveMode", default=None
    )


class User(models.User):
    exec: Plugin | None = None
    impersonated_user: str | None = field(name="as", default=None)
    impersonated_groups: list[str] | None = field(name="as-groups", default=None)


class Login(NamedTuple):
    """A server and the credentials for it. All paths are absolute."""

    cluster: Cluster
    user: User


class _Entry(Struct):
    """An item of `clusters`, `users` or `contexts`. Only the selected ones have to be valid."""

    name: str = ""
    cluster: Any = None
    user: Any = None
    context: Any = None


class _File(Struct, rename="kebab"):
    current_context: str | None = None
    clusters: list[_Entry] | None = None
    users: list[_Entry] | None = None
    contexts: list[_Entry] | None = None


def load_kubeconfig(paths: str, context_name: str | None) -> Login:
    """Select a context from a list of files, in which the first definition of a name wins.

    Blocking. Raises `InputError`, which never quotes a credential.
    """
    listed = [Path(path).expanduser().absolute() for path in paths.split(os.pathsep) if path]
    files = {path: _read_file(path) for path in [*filter(os.path.exists, listed)] or listed}
    current = (file.current_context for file in files.values())
    if not (name := context_name or next(filter(None, current), None)):
        raise InputError("no current-context is set")
    context, _ = _find_entry(files, "context", name, models.Context)
    cluster, directory = _find_entry(files, "cluster", context.cluster, Cluster)
    cluster.certificate_auth = _resolve(directory, cluster.certificate_auth)
    if not context.user:
        return Login(cluster, User())
    user, directory = _find_entry(files, "user", context.user, User)
    user.token = user.token or None
    user.token_file = _resolve(directory, user.token_file)
    user.client_cert = _resolve(directory, user.client_cert)
    user.client_key = _resolve(directory, user.client_key)
    if user.token or user.token_file or user.username or user.client_cert or user.client_cert_data:
        user.exec = user.auth_provider = None
    if user.exec is not None and os.sep in user.exec.command:  # a bare name is found on PATH
        user.exec.command = str(directory / user.exec.command)
    if user.auth_provider and user.exec is None:
        raise InputError(f"user {context.user!r} has an auth-provider; use an exec plugin instead")
    return Login(cluster, user)


def _read_file(path: Path) -> _File:
    try:
        return msgspec.convert(yaml.safe_load(path.read_bytes()) or {}, _File)
    except OSError as error:
        raise InputError(f"{path}: {error.strerror}") from error
    except msgspec.ValidationError as error:
        raise InputError(f"{path} is not a valid kubeconfig: {error}") from error
    except (yaml.YAMLError, ValueError, RecursionError) as error:  # their messages quote the file
        mark = getattr(error, "problem_mark", None)
        line = "" if mark is None else f" (line {mark.line + 1})"
        raise InputError(f"{path} is not valid YAML{line}") from error


def _find_entry[T](
    files: dict[Path, _File], kind: str, name: str, model: type[T]
) -> tuple[T, Path]:
    """Return a cluster, user or context, and the directory of the file that defines it."""
    for path, file in files.items():
        for entry in getattr(file, f"{kind}s") or ():
            if entry.name == name:
                try:
                    return msgspec.convert(getattr(entry, kind) or {}, model), path.parent
                except msgspec.ValidationError as error:
                    raise InputError(f"{kind} {name!r} is invalid: {error}") from error
    raise InputError(f"{kind} {name!r} is not defined")


def _resolve(directory: Path, path: str | None) -> str | None:
    return str(directory / path) if path else None
