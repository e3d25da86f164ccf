"""The command that logs the starts and exits of containers, one per line."""

CONTAINER_LOG = "containers.log"
WATCH_CONTAINERS = (
    *("docker", "events", "--filter=type=container"),
    *(f"--filter=event={event}" for event in ("start", "kill", "oom", "die")),
    (
        '--format={{.TimeNano}} {{index .Actor.Attributes "com.docker.compose.service"}}'
        ' {{.Action}} {{index .Actor.Attributes "signal"}}{{index .Actor.Attributes "exitCode"}}'
    ),
)
