"""Read, watch and publish evictd's MQTT messages as typed objects.

    async with connect("mqtt://127.0.0.1:1883") as cache:
        for entry in cache.objects(topics.EVICTION):
            print(entry.topic, entry.message.status)
        async for change in cache.watch():
            ...

See docs/reference/python-api.md.
"""

from evictd.bus import Bus, Delivery, RetainedSnapshot
from evictd.bus.address import Address, parse_address
from evictd.client.cache import Cache, CacheEntry, Change, Unreadable, connect
from evictd.core.errors import EvictdError, InputError, PeerError

__all__ = [
    "Address",
    "Bus",
    "Cache",
    "CacheEntry",
    "Change",
    "Delivery",
    "EvictdError",
    "InputError",
    "PeerError",
    "RetainedSnapshot",
    "Unreadable",
    "connect",
    "parse_address",
]
