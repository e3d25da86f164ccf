"""The DiskInventory message: what uses each monitored file system, and how to free it."""

from msgspec import Struct

from evictd_schemas.common import Number, Timestamp


class UsageChange(Struct, frozen=True, kw_only=True, rename="camel"):
    """How much an item grew in the `seconds` before its measurement. Negative if it shrank."""

    seconds: Number
    bytes: int
    inodes: int | None = None


class DiskItem(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One consumer of disk space. Only hard links and shared blocks can count for two items.

    - `kind`: a container's writable `Layer` or its `Logs`, a `Volume`, a `BindMount`, the
      `DeletedFiles` that a workload holds open, `Images`, `BuildCache`, the sum of the
      `SmallItems` that are not listed, or the `Rest` of the used space.
    - `name`: the workload, the volume's name or the bind mount's host path. Empty for other kinds.
    - `workloads`: up to five workloads that use it, as `namespace/name`.
    - `state`: `Running` if one of them runs, otherwise `Stopped` by evictd or `Exited`. `Unused`
      for a volume without a container. Empty for other kinds.
    - `path`: where it is on the host, if that is one place.
    - `time`: when it was measured. An item without it has no growth.
    - `recent`: its change since the previous measurement, unless that is outdated.
    - `trend`: its change in about the last day, or since it was first measured.
    - `remedy`: what frees it, in a sentence. `command` is a shell command to go with it.
    """

    kind: str
    used_bytes: int
    inodes_used: int | None = None
    name: str = ""
    workloads: tuple[str, ...] = ()
    state: str = ""
    path: str = ""
    time: Timestamp | None = None
    recent: UsageChange | None = None
    trend: UsageChange | None = None
    remedy: str = ""
    command: str = ""


class FileSystemInventory(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The `items` on one file system, largest first. They add up to `used_bytes`.

    `names` are its roles: `nodefs`, `imagefs` and `containerfs` can be one file system. A data disk
    has one name, such as `disk:mnt:data`, and `low_signals` has those below their warning level.
    Space that is reserved for root is neither used nor available. Without an inode limit, `inodes`
    is unset.
    """

    names: tuple[str, ...]
    capacity_bytes: int
    available_bytes: int
    used_bytes: int
    inodes: int | None = None
    inodes_used: int | None = None
    items: tuple[DiskItem, ...] = ()
    low_signals: tuple[str, ...] = ()


class DiskInventory(Struct, frozen=True, kw_only=True, rename="camel"):
    """What uses a node's disks. `problems` says what is left to the `Rest`, or counted twice."""

    time: Timestamp
    file_systems: tuple[FileSystemInventory, ...] = ()
    problems: tuple[str, ...] = ()
