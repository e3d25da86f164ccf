"""Read the files that variables and kubelet flags name, or the content that stands in for them.

`_FILE` variables and flags such as `--config` refer to further files. A caller can record their
contents during one load, and supply them as *substitutes* in a later one.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True, kw_only=True, repr=False)
class ReferencedFiles:
    """The referenced files of one attempt to load a configuration, by absolute path.

    `substitutes` are used instead of the files. The top-level keys in `omitted` are left out,
    wherever they are set. `contents` collects what was used.
    """

    substitutes: Mapping[str, str] = field(default_factory=dict)
    omitted: Collection[str] = ()
    contents: dict[str, str] = field(default_factory=dict)

    def has_substitute(self, path: Path) -> bool:
        return str(path.absolute()) in self.substitutes

    def read(self, path: Path, read_file: Callable[[Path], str]) -> str:
        """Return the file's substitute, or else the result of `read_file`."""
        name = str(path.absolute())
        self.contents[name] = (
            self.substitutes[name] if name in self.substitutes else read_file(path)
        )
        return self.contents[name]
