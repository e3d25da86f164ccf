"""Build an image of real servers, such as nginx, gunicorn and PostgreSQL."""

from pathlib import Path

from lab.docker_engine import PREPARATION_SECONDS, DockerEngine

IMAGE = "benchmark-servers"
CRASH_RECOVERY = "automatic recovery in progress"
"""What PostgreSQL logs after one of its processes was killed."""


def build_servers(builder: DockerEngine) -> None:
    context = str(Path(__file__).with_name("server_image"))
    builder.docker("build", "--network=host", "-t", IMAGE, context, seconds=PREPARATION_SECONDS)
