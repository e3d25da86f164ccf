"""`evictd withdraw-native`, which the Helm chart runs after an uninstall."""

import asyncio

import click

from evictd.core.errors import PeerError
from evictd_schemas.sources import KubernetesSource
from evictd_schemas.values.eviction import Intent


@click.command("withdraw-native")
@click.option("--kubeconfig", metavar="FILE", help="Default: KUBECONFIG, else ~/.kube/config.")
@click.option("--context", help="The kubeconfig context. Default: the current one.")
def withdraw_native_command(kubeconfig: str | None, context: str | None) -> None:
    """Withdraw evictd's native EvictionRequests on all nodes of a Kubernetes cluster.

    They never expire, so one that evictd leaves behind still evicts its pod. A running evictd
    renews those that it needs.
    """
    from evictd.runtimes.kubernetes import client, native_api  # noqa: PLC0415 - an optional extra

    api = client.connect(KubernetesSource(kubeconfig=kubeconfig, context=context))

    async def withdraw() -> list[str]:
        failures = []
        try:
            requests = await native_api.list_open_requests(api, None)
            for request in requests:
                name = f"{request.metadata.namespace}/{request.metadata.name}"
                try:
                    await native_api.set_intent(api, request.metadata, Intent.WITHDRAWN)
                    click.echo(f"{name} withdrawn")
                except client.ApiError as error:
                    failures.append(f"{name}: {error}")
            if not requests:
                click.echo("evictd has no open native request.")
        finally:
            await api.close()
        return failures

    if failures := asyncio.run(withdraw()):
        raise PeerError(f"{len(failures)} request(s) are still open; {failures[0]}")
