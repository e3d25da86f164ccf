"""`evictd untaint`, which the Helm chart runs after an uninstall."""

import asyncio

import click

from evictd.core.errors import PeerError
from evictd_schemas.sources import KubernetesSource


@click.command("untaint")
@click.option("--kubeconfig", metavar="FILE", help="Default: KUBECONFIG, else ~/.kube/config.")
@click.option("--context", help="The kubeconfig context. Default: the current one.")
def untaint_command(kubeconfig: str | None, context: str | None) -> None:
    """Remove evictd's pressure taint from all nodes of a Kubernetes cluster.

    That is the NoSchedule taint evictd.io/pressure, and one with any other taintKey, which has the
    value evictd.io.

    A running evictd adds it again if its node is still under pressure.
    """
    from evictd.runtimes.kubernetes import client, nodes  # noqa: PLC0415 - an optional extra

    api = client.connect(KubernetesSource(kubeconfig=kubeconfig, context=context))

    async def untaint() -> list[str]:
        failures = []
        try:
            names = [node.metadata.name async for node in nodes.list_nodes(api) if node.is_tainted]
            for name in names:
                try:
                    await nodes.set_taint(api, name, None)
                    click.echo(f"node/{name} untainted")
                except client.ApiError as error:
                    if not error.is_not_found:
                        failures.append(f"{name}: {error}")
            if not names:
                click.echo("No node has evictd's taint.")
        finally:
            await api.close()
        return failures

    if failures := asyncio.run(untaint()):
        raise PeerError(f"{len(failures)} node(s) are still tainted; {failures[0]}")
