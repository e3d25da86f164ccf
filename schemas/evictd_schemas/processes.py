"""The processes inside workloads that `evictProcesses` can end."""

from msgspec import Struct

from evictd_schemas.common import Uid


class ProcessSlot(Struct, frozen=True, kw_only=True, rename="camel"):
    """A long-lived process. A later child of its parent with the same `executable` replaces it.

    It needs no successor while its parent has `intact_pool_size` children with its `name`, unless
    that size is 0.
    """

    pid: int
    parent_pid: int
    executable: str
    name: str = ""
    intact_pool_size: int = 0


class WorkloadProcess(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A replaceable process that has grown more than the others in its workload.

    - `name`: its program, without arguments. `uid` differs for a later process with the same PID.
    - `role`: `Worker`, a worker's `Helper`, or the `Backend` of a PostgreSQL client.
    - `before_bytes`, `memory_bytes`: its anonymous and swapped memory before the growth, and now.
      For a backend, the second includes the growth of its query's parallel workers.
    - `pool_growth_bytes`: its growth plus that of the processes like it. This is 0 for a process
      that is only listed to show that it still runs.
    - `workload_before_bytes`, `workload_per_second`: the workload's memory before the growth, and
      its present growth rate.
    - `slot`: the process that must keep running or be replaced: this one, or a helper's worker.
    - `pool_size_before`: how many processes like it there were before the growth; 0 if unknown.
    """

    workload_uid: Uid
    name: str
    pid: int
    uid: Uid
    parent_pid: int
    role: str
    before_bytes: int = 0
    memory_bytes: int = 0
    pool_growth_bytes: int = 0
    workload_before_bytes: int = 0
    workload_per_second: float = 0
    slot: ProcessSlot | None = None
    pool_size_before: int = 0

    @property
    def growth_bytes(self) -> int:
        return self.memory_bytes - self.before_bytes
