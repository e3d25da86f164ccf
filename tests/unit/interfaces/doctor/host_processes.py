"""Write the `/proc` entries of evictd's service, of brokers and of Podman's monitors."""

from pathlib import Path

UNIT_CAPABILITIES = 0x10040E3
PTRACE = 1 << 19
UNIT_CGROUP = "0::/system.slice/evictd.service\n"


def write_process(
    proc: Path, pid: int, *arguments: str, uid: int = 0, parent: int = 1, **files: str
) -> None:
    """Write a process whose start time is its PID. `files` replace the default contents."""
    name = Path(arguments[0]).name
    contents = {
        "comm": name,
        "cmdline": "\0".join(arguments),
        "status": f"PPid:\t{parent}\nUid:\t{uid}\t{uid}\n",
        "stat": f"{pid} ({name}) S {parent} {'0 ' * 17}{pid} {'0 ' * 30}",
        "oom_score_adj": "0",
    }
    (proc / str(pid)).mkdir(parents=True, exist_ok=True)
    for file, text in (contents | files).items():
        (proc / str(pid) / file).write_text(text)


def write_service(proc: Path, file: Path, capabilities: int = UNIT_CAPABILITIES) -> None:
    """Write process 10, which runs as the shipped unit."""
    command = ("/opt/evictd/bin/evictd", "up", "--config", str(file))
    status = f"PPid:\t1\nUid:\t0\nCapEff:\t{capabilities:016x}\n"
    write_process(proc, 10, *command, status=status, cgroup=UNIT_CGROUP)


def write_podman_monitor(proc: Path, uid: int = 0) -> None:
    write_process(proc, 50, "/usr/bin/conmon", "--exit-command", "/usr/bin/podman", uid=uid)
