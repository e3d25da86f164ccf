"""Set `mode: act` in the configuration file that the argument names.

`./install --act` runs this in the container.
"""

import sys
from codecs import BOM_UTF8
from pathlib import Path

from evictd.config.file_editing import append_settings
from evictd.core.errors import InputError


def set_act_mode(path: Path) -> None:
    """Write into the existing file, which thus keeps its owner, permissions and links."""
    old = path.read_bytes()
    text = append_settings(old.decode("utf-8-sig"), "mode: act\n")
    new = text.encode("utf-8-sig" if old.startswith(BOM_UTF8) else "utf-8")
    if new != old:
        # Emptying the file first would lose its content on a full disk.
        with path.open("r+b") as file:
            file.write(new)
            file.truncate()


if __name__ == "__main__":
    try:
        set_act_mode(Path(sys.argv[1]))
    except (InputError, OSError) as error:
        sys.exit(str(error))
