"""Find the containers whose entry in the configuration has a `reloadCommand`, and run it."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial

import anyio

from evictd.core.errors import EvictdError
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.redaction import redact
from evictd.runtimes.docker.exec import ExecEngine
from evictd.runtimes.docker.listing import ListedContainer
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.interface import Proxy
from evictd.runtimes.settings import SettingsFor, find_settings

OUTPUT_BYTES_MAX = 500
"""How much of the end of a failed command's output is reported."""


def find_proxies(
    engine_address: str, listed: Iterable[ListedContainer], settings_for: SettingsFor
) -> Iterator[Proxy]:
    """Yield the listed containers that have a `reloadCommand`."""
    for item in listed:
        settings = find_settings(settings_for, item.workload.pod)
        if settings is not None and (command := settings.reload_command):
            yield Proxy(
                pod=item.workload.reference,
                networks=frozenset(item.container.networks),
                reload=partial(_run_command, engine_address, item.container, command),
            )


async def _run_command(
    engine_address: str, container: ContainerDetails, command: Sequence[str]
) -> str | None:
    """Return why the command failed, or None. Its own connection keeps it from delaying a stop."""
    output = bytearray()

    def keep_end(chunk: bytes) -> None:
        output.extend(chunk)
        del output[:-OUTPUT_BYTES_MAX]

    engine = ExecEngine(engine_address)
    try:
        code = await engine.execute(container, command, {}, keep_end)
    except EvictdError as error:
        return str(error)
    finally:
        with anyio.CancelScope(shield=True):
            await engine.close()
    if code == 0:
        return None
    text = sanitize_text(redact(" ".join(output.decode(errors="replace").split())))
    return f"{text} (exit code {code})" if text else f"exit code {code}"
