"""One link of a bare chain: `python -m benchmarks.reaction.relay ROLE PORT DIRECTORY`.

It decodes the messages that the worker of that role needs for a stop. At the last of them, it
encodes and publishes the worker's recorded answer, which is in DIRECTORY. It decides nothing.
"""

import asyncio
import socket
import sys
import time
from pathlib import Path

import msgspec
from aiomqtt import Client, ProtocolVersion

from evictd_schemas import Eviction, EvictionRequest, Observation, Pressure

TYPES = {
    "observation": Observation,
    "pressure": Pressure,
    "evictionrequests": EvictionRequest,
    "evictions": Eviction,
}
CHAIN = {
    "collector": (("breach",), "observation"),
    "evaluator": (("observation",), "pressure"),
    "evictor": (("observation", "pressure"), "evictionrequests"),
    "controller": (("observation", "evictionrequests"), "evictions"),
    "responder": (("observation", "evictions"), None),
}
"""The topics that each role reads, and the one that it writes."""


async def relay(role: str, port: int, directory: Path) -> None:
    """Print an empty line when ready. The last role prints the monotonic time of each message."""
    inputs, output = CHAIN[role]
    decoders = {topic: msgspec.json.Decoder(kind) for topic, kind in TYPES.items()}
    answer = output and decoders[output].decode((directory / output).read_bytes())

    no_delay = [(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)]
    client = Client("127.0.0.1", port, protocol=ProtocolVersion.V5, socket_options=no_delay)
    async with client:
        await client.subscribe([(topic, 1) for topic in inputs])
        print(flush=True)

        async for message in client.messages:
            topic = message.topic.value
            if topic in decoders:
                decoders[topic].decode(message.payload)
            if topic != inputs[-1]:
                continue
            if output is None:
                print(time.monotonic(), flush=True)
            else:
                await client.publish(output, msgspec.json.encode(answer), qos=1, retain=True)


if __name__ == "__main__":
    asyncio.run(relay(sys.argv[1], int(sys.argv[2]), Path(sys.argv[3])))
