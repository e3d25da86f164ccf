"""A minimal container image that needs no registry: programs come from the mounted /usr."""

import io
import tarfile

MOUNT = "/usr:/usr:ro"
LINKS = {"bin": "usr/bin", "lib": "usr/lib", "lib64": "usr/lib64"}
"""The image contains only these symlinks."""


def archive() -> bytes:
    """Return the image as a tar archive for `docker import`."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as image:
        for name, place in LINKS.items():
            link = tarfile.TarInfo(name)
            link.type, link.linkname = tarfile.SYMTYPE, place
            image.addfile(link)
    return packed.getvalue()
