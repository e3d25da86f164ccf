"""Keep a container host alive when memory, disk, inodes or PIDs run low."""

import sys

# Updating a checkout that is installed in editable mode bypasses pip's check of the version.
if sys.version_info < (3, 14):  # noqa: UP036
    sys.exit(
        f"evictd: Python 3.14 or later is needed, but {sys.executable} is older; "
        "run ./up again, or install evictd in a new virtual environment"
    )

from evictd._deprecated import imports as _deprecated_imports

_deprecated_imports.install()
