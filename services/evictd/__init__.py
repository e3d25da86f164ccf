"""Keep a container host alive when memory, disk, inodes or PIDs run low."""

from evictd._deprecated import imports as _deprecated_imports

_deprecated_imports.install()
