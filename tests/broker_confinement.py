"""End `./test` at once if AppArmor would fail every test that starts a broker."""

import getpass
import sys
import tempfile
from pathlib import Path

from evictd.bus.broker import apparmor

if __name__ == "__main__":
    directory = Path(tempfile.gettempdir(), f"pytest-of-{getpass.getuser()}")
    if remedy := apparmor.find_remedy(directory):
        sys.exit(f"AppArmor confines Mosquitto. To allow the files of the tests, run:\n  {remedy}")
