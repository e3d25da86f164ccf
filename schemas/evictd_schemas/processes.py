"""The processes inside workloads that `evictProcesses` can end."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import OneOf, Uid


class ProcessSlot(Struct, frozen=True, kw_only=True, rename="camel"):
    """A long-lived process. A later child of its parent with the same `executable` replaces it."""

    pid: int
    """Its ID on the host."""
    parent_pid: int
    """The ID on the host of the process that would replace it."""
    executable: str
    """Identifies the program that it runs."""
    name: str = ""
    """Its program, as the kernel abbreviates it."""
    intact_pool_size: int = 0
    """It needs no successor while its parent has this many children with its `name`, unless this is
    0.
    """


class WorkloadProcess(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A replaceable process that has grown more than the others in its workload."""

    workload_uid: Uid
    """The `uid` of the pod that it runs in."""
    name: str
    """Its program, without arguments."""
    pid: int
    """Its ID on the host."""
    uid: Uid
    """Differs for a later process with the same PID."""
    parent_pid: int
    """The ID of its parent on the host."""
    role: Annotated[str, OneOf("ProcessRole")]
    before_bytes: int = 0
    """Its anonymous and swapped memory before the growth."""
    memory_bytes: int = 0
    """Its anonymous and swapped memory now. For a backend, this includes the growth of its query's
    parallel workers.
    """
    pool_growth_bytes: int = 0
    """Its growth plus that of the processes like it. This is 0 for a process that is only listed to
    show that it still runs.
    """
    workload_before_bytes: int = 0
    """The whole workload's memory before the growth."""
    workload_per_second: float = 0
    """The whole workload's present growth rate, in bytes."""
    slot: ProcessSlot | None = None
    """The process that must keep running or be replaced: this one, or a helper's worker."""
    pool_size_before: int = 0
    """How many processes like it there were before the growth; 0 if unknown."""

    @property
    def growth_bytes(self) -> int:
        return self.memory_bytes - self.before_bytes
