"""Run a reclaim step to its end."""

from evictd.runtimes.docker import DockerRuntime
from evictd_schemas import StepOutcome


async def always_continue() -> bool:
    return True


async def run_step(docker: DockerRuntime, step: str, *stopped: str) -> StepOutcome:
    return await docker.reclaim(step, stopped=frozenset(stopped), should_continue=always_continue)
