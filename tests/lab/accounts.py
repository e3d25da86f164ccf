"""Run commands as root, as a member of the `docker` group, or as a user who needs sudo.

The account, its sudoers rule, the home directories and /usr/local/bin exist only in each command's
mount namespace, as does sudo itself. It passes on the two variables that the lab's engine needs.
"""

import os
import shutil
from enum import StrEnum
from pathlib import Path

from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, DockerEngine

USER_ID = 4321
NAME = "lab-operator"
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
ENTER = """
mount -t overlay -o "lowerdir=$1/etc:/etc" accounts /etc
mount -t overlay -o "lowerdir=$2/usr:/usr" accounts /usr
mount --bind "$1/bin" /usr/local/bin
mount -t tmpfs -o mode=755 accounts /run
shift 2
exec "$@"
"""


class Account(StrEnum):
    ROOT = "root"
    DOCKER_GROUP = "docker group"
    SUDO = "sudo"


def create_accounts(engine: DockerEngine, machine: Path) -> None:
    """Fill `machine` with the files that differ from this machine's. The user's home is `user`."""
    engine.run(str(ENGINE_SCRIPT), "sudo", seconds=PREPARATION_SECONDS)
    for name in ("etc/pam.d", "bin", "root/.docker", "user/.docker"):
        (machine / name).mkdir(parents=True, exist_ok=True)
    (machine / "root").chmod(0o700)
    for home in ("root", "user"):
        plugins = Path(engine.environment["DOCKER_CONFIG"], "cli-plugins")
        (machine / home / ".docker/cli-plugins").symlink_to(plugins)
    client = shutil.which("docker", path=engine.environment["PATH"])
    assert client is not None
    shutil.copy(client, machine / "bin")
    files = {
        "passwd": f"root:x:0:0::{machine}/root:/bin/sh\n"
        f"{NAME}:x:{USER_ID}:{USER_ID}::{machine}/user:/bin/sh\n",
        "hosts": f"127.0.0.1 localhost {os.uname().nodename}\n",
        "pam.d/sudo": "".join(
            f"{kind} required pam_permit.so\n" for kind in ("auth", "account", "session")
        ),
        "sudoers": f'Defaults env_reset, secure_path="{SYSTEM_PATH}"\n'
        'Defaults env_keep="DOCKER_HOST DOCKER_BUILDKIT"\n'
        f"{NAME} ALL=(root) NOPASSWD: ALL\n",
    }
    for name, text in files.items():
        (machine / "etc" / name).write_text(text)
    (machine / "etc/sudoers").chmod(0o440)
    engine.run("chown", "-hR", f"{USER_ID}:{USER_ID}", str(machine / "user"))


def build_login(engine: DockerEngine, machine: Path, account: Account) -> tuple[str, ...]:
    """Return the prefix that runs a command in a fresh session of the account."""
    user, home = (0, machine / "root") if account is Account.ROOT else (USER_ID, machine / "user")
    groups = engine.socket.stat().st_gid if account is Account.DOCKER_GROUP else user
    path = SYSTEM_PATH if account is Account.ROOT else f"{home}/.local/bin:{SYSTEM_PATH}"
    sudo = Path(engine.environment["ENGINE_CACHE"], "sudo/files")
    return (
        *("unshare", "--mount", "--propagation=private", "sh", "-ec", ENTER, "enter"),
        *(str(machine), str(sudo)),
        *("setpriv", f"--reuid={user}", f"--regid={user}", f"--groups={groups}"),
        *("env", "-i", f"HOME={home}", f"PATH={path}"),
        *(f"DOCKER_HOST={engine.host}", "DOCKER_BUILDKIT=0"),
    )
