"""Bound the size of maps that external input fills. The first entry of a map is its oldest."""

from collections.abc import Mapping, MutableMapping


def keep_newest[K, V](entries: Mapping[K, V], limit: int) -> dict[K, V]:
    """Return a copy with the last `limit` entries."""
    excess = len(entries) - limit
    return dict(list(entries.items())[excess:]) if excess > 0 else dict(entries)


def drop_oldest[K, V](entries: MutableMapping[K, V], limit: int) -> None:
    """Delete the first entries until at most `limit` remain."""
    while len(entries) > limit:
        del entries[next(iter(entries))]


def store_recent[K, V](entries: MutableMapping[K, V], key: K, value: V, limit: int) -> None:
    """Store an entry as the newest, and drop the least recently stored beyond `limit`."""
    entries.pop(key, None)
    entries[key] = value
    drop_oldest(entries, limit)
