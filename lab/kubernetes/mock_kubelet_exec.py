"""A kubelet's `/exec` over WebSocket. Commands run as local processes, with a container's PATH."""

import json
import shutil
import socket
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, BytesMessage, CloseConnection

PROTOCOL = "v4.channel.k8s.io"
STDOUT, STATUS = b"\x01", b"\x03"
SECONDS_MAX = 30


def serve_exec(
    connection: socket.socket,
    headers: Iterable[tuple[str, str]],
    command: Sequence[str],
    environment: Mapping[str, str],
) -> None:
    """Accept the upgrade, and send the output and the status. SIGKILL drops the connection."""
    websocket = WSConnection(ConnectionType.SERVER)
    encoded = [(name.lower().encode(), value.encode()) for name, value in headers]
    websocket.initiate_upgrade_connection(encoded, "/exec")

    def send(message: bytes) -> None:
        connection.sendall(websocket.send(BytesMessage(message)))

    with suppress(OSError):  # the client may detach
        connection.sendall(websocket.send(AcceptConnection(subprotocol=PROTOCOL)))
        send(STDOUT)
        status: dict[str, Any] = {"status": "Success"}
        if shutil.which(command[0], path=environment["PATH"]) is None:
            status = {"status": "Failure", "message": f"{command[0]}: executable file not found"}
        else:
            with subprocess.Popen(
                ["/usr/bin/timeout", str(SECONDS_MAX), *command],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                bufsize=0,
            ) as process:
                assert process.stdout is not None
                while chunk := process.stdout.read(32 << 10):
                    send(STDOUT + chunk)
            if process.returncode < 0:
                return
            if process.returncode > 0:
                cause = {"reason": "ExitCode", "message": str(process.returncode)}
                status = {"status": "Failure", "details": {"causes": [cause]}}
        send(STATUS + json.dumps(status).encode())
        connection.sendall(websocket.send(CloseConnection(1000)))
