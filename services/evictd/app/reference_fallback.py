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
UNKNOWN_BROKER = "mqtt://localhost"
"""Stands for a broker whose address is in an unusable file.

Without an address, evictd would start a broker of its own. This one is never dialed, because it is
always set together with the password `NO_LOGIN`.
"""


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
        """Whether the broker's settings are usable.

        If they are not, the password is `NO_LOGIN`, a marker that makes every connection fail.
        """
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
    loader = _Loader(
        text=text,
        flags=flags,
        saved=saved,
        value_files=list_value_files(os.environ),
        kubelet=kubelet,
        is_reload=is_reload,
    )
    try:
        return loader.attempt(broken=())
    except UNUSABLE as error:
        dispensable = {*saved, *loader.integration_files.values()}
        if (usable := _substitute_fewest(loader.attempt, dispensable)) is None:
            raise
        return replace(usable, errors=(error,))


@dataclass(frozen=True, kw_only=True, repr=False)
class _Loader:
    """The inputs that all attempts of one `load_with_substitutes` share.

    `value_files` has the path of each file that a `_FILE` variable names, by the key that it sets.
    """

    text: ConfigText | None
    flags: Mapping[str, str | None]
    saved: Mapping[str, str]
    value_files: Mapping[str, str]
    kubelet: bool
    is_reload: bool

    @property
    def integration_files(self) -> dict[str, str]:
        """The `value_files` that evictd can run without."""
        return {key: name for key, name in self.value_files.items() if key in INTEGRATIONS}

    def attempt(self, broken: Collection[str]) -> UsableConfig:
        """Load the settings without reading the `broken` files. Raises one of `UNUSABLE`."""
        substitutes = {name: self.saved[name] for name in broken if name in self.saved}
        omitted = self._list_omitted_keys(broken)
        files = ReferencedFiles(substitutes=substitutes, omitted=omitted)
        loaded = load(
            None if self.text is None else Path(self.text.file),
            text=None if self.text is None else self.text.text,
            variables=os.environ,
            flags=self.flags,
            kubelet=self.kubelet,
            files=files,
        )
        self._reject_emptied_files(files.contents)

        replaced = tuple(name for name in files.contents if name in substitutes)
        usable = UsableConfig(
            text=self.text, loaded=loaded, contents=files.contents, replaced=replaced
        )
        return _turn_off(usable, *omitted)

    def _list_omitted_keys(self, broken: Collection[str]) -> list[str]:
        """Return the keys of the integrations whose file is broken and has no saved content."""
        omitted = [
            key
            for key, name in self.integration_files.items()
            if name in broken and name not in self.saved
        ]
        return [*omitted, "brokerTls"] if "broker" in omitted else omitted

    def _reject_emptied_files(self, contents: Mapping[str, str]) -> None:
        """Raise `InputError` for a file that was read and is empty, but used to have content."""
        for key, name in self.value_files.items():
            is_empty = name in contents and not contents[name]
            had_content = bool(self.saved.get(name))
            if is_empty and had_content:
                problem = f"{name} is empty, but last set {key}; restore it"
                if key != "notifications":
                    raise InputError(f"{problem}, or unset its variable")
                if not self.is_reload:
                    raise InputError(f"{problem}, or run `evictd reload` to turn them off")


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
    """Apply the TLS section under `key`, with `saved` content in place of the `broken` files.

    Raises `InputError` if the result is unusable.
    """
    paths = {
        setting: str(Path(value).absolute())
        for setting, value in structs.asdict(tls).items()
        if value and not is_pem(value)
    }
    replaced = {setting: name for setting, name in paths.items() if name in broken}
    tls = structs.replace(tls, **{setting: saved[name] for setting, name in replaced.items()})
    if key == "brokerTls":
        _validate_broker_tls(tls)
        usable = _with_settings(usable, broker_tls=tls)
    else:
        bridge = structs.replace(usable.loaded.configuration.bridge, tls=tls)
        usable = _with_settings(usable, bridge=bridge)
        _validate_bridge(usable)
    read = {name: read_pem(getattr(tls, setting), key).decode() for setting, name in paths.items()}
    return replace(
        usable,
        contents={**usable.contents, **read},
        replaced=(*usable.replaced, *replaced.values()),
    )


def _validate_broker_tls(tls: Tls) -> None:
    """Raise `InputError` unless a TLS context can be built from these settings."""
    create_context(tls)


def _validate_bridge(usable: UsableConfig) -> None:
    """Raise `InputError` unless the bridge's files can be rendered. Nothing is written."""
    if (bridge := bridge_settings(usable.loaded.configuration)) is not None:
        bridge.render(Path())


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
        broker = UNKNOWN_BROKER
    lacks_broker_setting = any(key in BROKER_KEYS for key in keys)
    if lacks_broker_setting and not is_owned(broker):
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
    """Return the text of `BRIDGE_PROBLEM_FILE`, or "" if no problem is known."""
    with suppress(KeyError, OSError):
        file = Path(os.environ["EVICTD_CONFIG_COPY"]).parent / BRIDGE_PROBLEM_FILE
        return file.read_text(errors="replace").strip()
    return ""
