"""Match the workload patterns of the configuration, such as `shop/worker-*` or `db`."""

from fnmatch import fnmatchcase

from evictd.core.formatting import qualified_name
from evictd_schemas import Pod


def matches_workload(pattern: str, pod: Pod) -> bool:
    """Whether a pattern matches the workload's name or an alias. The namespace is optional."""
    names = (qualified_name(pod), *pod.aliases)
    return any(
        fnmatchcase(name if "/" in pattern else name.partition("/")[2], pattern) for name in names
    )
