"""Load a configuration although a file that it refers to, such as a password file, is unusable.

That file's last valid content, from `saved`, is substituted for it. If there is none, the
integration that needs the file is turned off as a whole, because the remaining settings could
describe a weaker connection. Files with eviction rules are never left out. All functions block.
"""

import os
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TypedDict, Unpack

from evictd.app.config_files import ConfigText
from evictd.app.credentials import NO_LOGIN, bridge_settings
from evictd.bus.tls import create_context, is_pem, read_pem
from evictd.config import Loaded, is_owned, load
from evictd.config.overrides import BROKER_KEYS, list_value_files
from evictd.config.referenced_files import ReferencedFiles
from evictd.core import structs
from evictd.core.errors import EvictdError, HostError, InputError
from evictd_schemas.connections import Bridge, Tls
from evictd_schemas.integrations import Gateway

INTEGRATIONS = {
    "notifications": "notifications",
    "homeAssistant": "Home Assistant",
    "gateway": "the dashboard",
    "bridge": "the bridge",
    **dict.fromkeys(BROKER_KEYS, "a connection to the broker"),
}
"""What evictd can run without, by top-level key."""
BRIDGE_PROBLEM_FILE = "bridge/.problem"
"""Beside `EVICTD_CONFIG_COPY`. Under Compose, only bus-acl reads the bridge's files."""
UNUSABLE = (InputError, HostError)


@dataclass(frozen=True, kw_only=True)
class UsableConfig:
    """Settings that workers can start with, and the referenced files' `contents` by path.

    If there are `errors`, the files in `replaced` have their last valid content, and the
    integrations of the top-level keys in `omitted` are off.
    """

    text: ConfigText | None
    loaded: Loaded
    contents: Mapping[str, str] = field(default_factory=dict, repr=False)
    errors: tuple[EvictdError, ...] = ()
    replaced: tuple[str, ...] = ()
    omitted: tuple[str, ...] = ()

    @property
    def has_broker(self) -> bool:
        return self.loaded.configuration.broker_password != NO_LOGIN

    def describe_substitutes(self) -> str:
        """Complete the sentence "evictd runs ..."."""
        parts = [f"with the last valid content of {name}" for name in self.replaced]
        parts += dict.fromkeys(f"without {INTEGRATIONS[key]}" for key in self.omitted)
        return " and ".join(parts)

    def describe_errors(self) -> str:
        """Say in one line what is unusable and what follows from it; empty if nothing is."""
        reasons = "; ".join(str(error).partition("\n")[0] for error in self.errors)
        return reasons and f"{reasons}; evictd starts {self.describe_substitutes()}"


def load_with_substitutes(
    text: ConfigText | None,
    flags: Mapping[str, str | None],
    saved: Mapping[str, str],
    *,
    kubelet: bool = False,
    is_reload: bool = False,
) -> UsableConfig:
    """Load the settings with as few substitutes as possible. Raises the error if none helps.

    A file that has become empty counts as damaged, except that a reload turns notifications off.
    """
    value_files = list_value_files(os.environ)
    optional = {key: name for key, name in value_files.items() if key in INTEGRATIONS}

    def attempt(broken: Collection[str]) -> UsableConfig:
        substitutes = {name: saved[name] for name in broken if name in saved}
        omitted = [key for key, name in optional.items() if name in broken and name not in saved]
        omitted += ["brokerTls"] if "broker" in omitted else []
        files = ReferencedFiles(substitutes=substitutes, omitted=omitted)
        file, content = (None, None) if text is None else (Path(text.file), text.text)
        loaded = load(
            file, text=content, variables=os.environ, flags=flags, kubelet=kubelet, files=files
        )
        for key, name in value_files.items():
            if files.contents.get(name) != "" or not saved.get(name):
                continue
            problem = f"{name} is empty, but last set {key}; restore it"
            if key != "notifications":
                raise InputError(f"{problem}, or unset its variable")
            if not is_reload:
                raise InputError(f"{problem}, or run `evictd reload` to turn them off")
        replaced = tuple(name for name in files.contents if name in substitutes)
        usable = UsableConfig(text=text, loaded=loaded, contents=files.contents, replaced=replaced)
        return _turn_off(usable, *omitted)

    try:
        return attempt(())
    except UNUSABLE as error:
        if (usable := _substitute_fewest(attempt, {*saved, *optional.values()})) is None:
            raise
        return replace(usable, errors=(error,))


def check_tls_files(usable: UsableConfig, saved: Mapping[str, str]) -> UsableConfig:
    """Read the certificates and keys, and replace or turn off what is unusable.

    Earlier settings never stand in for these files, since they may not have used TLS.
    """
    configuration = usable.loaded.configuration
    sections = {} if configuration.broker_tls == Tls() else {"brokerTls": configuration.broker_tls}
    if configuration.bridge.broker and is_owned(configuration.broker):
        sections["bridge"] = configuration.bridge.tls
    elif configuration.bridge.broker and (problem := _read_bridge_problem()):
        usable = replace(_turn_off(usable, "bridge"), errors=(*usable.errors, InputError(problem)))
    for key, tls in sections.items():
        attempt = partial(_load_tls, usable, key, tls, saved)
        try:
            usable = attempt(())
        except InputError as error:
            repaired = _substitute_fewest(attempt, saved) or _turn_off(usable, key)
            usable = replace(repaired, errors=(*usable.errors, error))
    return usable


def _load_tls(
    usable: UsableConfig, key: str, tls: Tls, saved: Mapping[str, str], broken: Collection[str]
) -> UsableConfig:
    paths = {
        setting: str(Path(value).absolute())
        for setting, value in structs.asdict(tls).items()
        if value and not is_pem(value)
    }
    replaced = {setting: name for setting, name in paths.items() if name in broken}
    tls = structs.replace(tls, **{setting: saved[name] for setting, name in replaced.items()})
    if key == "brokerTls":
        create_context(tls)
        usable = _with_settings(usable, broker_tls=tls)
    else:
        usable = _with_settings(
            usable, bridge=structs.replace(usable.loaded.configuration.bridge, tls=tls)
        )
        if (bridge := bridge_settings(usable.loaded.configuration)) is not None:
            bridge.render(Path())
    read = {name: read_pem(getattr(tls, setting), key).decode() for setting, name in paths.items()}
    return replace(
        usable,
        contents={**usable.contents, **read},
        replaced=(*usable.replaced, *replaced.values()),
    )


def _substitute_fewest(
    attempt: Callable[[Collection[str]], UsableConfig], names: Collection[str]
) -> UsableConfig | None:
    """Return the settings with the fewest substituted files, or None if they cannot be loaded.

    First treat all `names` as broken, then try each real file again and keep it if it works.
    """
    broken = set(names)
    try:
        usable = attempt(broken)
    except UNUSABLE:
        return None
    for name in filter(os.path.exists, sorted(names)):
        with suppress(*UNUSABLE):
            usable = attempt(broken - {name})
            broken.remove(name)
    return usable


def _turn_off(usable: UsableConfig, *keys: str) -> UsableConfig:
    """Record omitted keys, and override the defaults that would leave a connection open."""
    broker = usable.loaded.configuration.broker
    if "broker" in keys and is_owned(broker):
        broker = "mqtt://localhost"  # stands for the unknown address, and is never dialed
    if not (BROKER_KEYS.isdisjoint(keys) or is_owned(broker)):
        usable = _with_settings(usable, broker=broker, broker_password=NO_LOGIN, broker_tls=Tls())
    if "bridge" in keys:
        usable = _with_settings(usable, bridge=Bridge())
    if "gateway" in keys:
        # It listens on loopback with a generated token, and still sends notifications.
        usable = _with_settings(usable, gateway=Gateway())
    return replace(usable, omitted=(*usable.omitted, *keys))


class _Connections(TypedDict, total=False):
    """The fields of a `Configuration` that a fallback can replace."""

    broker: str | None
    broker_password: str | None
    broker_tls: Tls
    bridge: Bridge
    gateway: Gateway


def _with_settings(usable: UsableConfig, **settings: Unpack[_Connections]) -> UsableConfig:
    configuration = structs.replace(usable.loaded.configuration, **settings)
    return replace(usable, loaded=replace(usable.loaded, configuration=configuration))


def _read_bridge_problem() -> str:
    with suppress(KeyError, OSError):
        file = Path(os.environ["EVICTD_CONFIG_COPY"]).parent / BRIDGE_PROBLEM_FILE
        return file.read_text(errors="replace").strip()
    return ""
