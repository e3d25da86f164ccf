"""Derive the name of a data disk's signal from a miswritten one, such as a path.

A *data disk* is a further file system that containers write to. The signal for the one at
`/mnt/data` is `disk:mnt:data.available`.
"""

import re
from urllib.parse import unquote

from evictd.core.signals.data_disks import AVAILABLE, INODES_FREE, mount_point_of, name_disk
from evictd.core.text.spelling import did_you_mean

DISK_NAME = re.compile(r"disks?(?:[:.=_ -]+|(?=/)|$)|(?=/)", re.IGNORECASE)
"""Matches the prefix of a name that is meant for a data disk, or the start of a bare path."""
MEASURE = re.compile(
    r"(?:^|[.:])(avail\w*|free\w*|inodes?[\w.-]*|space|used|usage)$", re.IGNORECASE
)
"""Matches the end of a name that says what is measured, such as `.free` or `.inodes`."""


def suggest_disk_signal(text: str) -> str | None:
    """Return advice with the correct name, or None if the text is not meant for a data disk."""
    if (prefix := DISK_NAME.match(text)) is None:
        return None
    path, measure = text[prefix.end() :], AVAILABLE
    if match := MEASURE.search(path):
        path = path[: match.start()]
        measure = INODES_FREE if "inode" in match[1].lower() else AVAILABLE
    else:
        stem, _, suffix = path.rpartition(".")
        if did_you_mean(suffix, (AVAILABLE, INODES_FREE), 0.8):  # a misspelled measure
            path = stem
            measure = INODES_FREE if suffix[0] in "iI" else AVAILABLE
    if not path.startswith("/"):  # In a path, colons and percent signs stand for themselves.
        path = unquote(path.replace(":", "/"))
    if not path.strip("/"):
        return f"for the main disk, write nodefs.{measure}"
    if mount_point_of(disk := name_disk(path)) is None:
        return "`evictd doctor` prints the names of the data disks"
    return f"for the disk at {mount_point_of(disk)}, write {disk}.{measure}"
