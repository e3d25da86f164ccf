"""The forms that kubectl and docker users expect work in every command."""

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import click
import pytest
import yaml
from click.testing import Result
from tests.unit.interfaces.cli.journals import evictions, journal_with
from tests.unit.interfaces.views.bus import EVICTED, NODE, NOW, FakeBus, ago, pod

from evictd.client import Cache
from evictd.core.errors import NotFoundError
from evictd.interfaces.cli import evictd, watch
from evictd.interfaces.cli.commands import GROUPS
from evictd.interfaces.cli.connection import BusOptions
from evictd.interfaces.cli.parameter_types import Duration
from evictd.interfaces.cli.resource_selection import KINDS, ResourceSelection
from evictd.interfaces.operations import eviction_requests
from evictd.interfaces.operations.name_lookup import resolve_name
from evictd_schemas import topics

Run = Callable[..., Result]
CONTAINER_ID = "3f4e8a1c9b02" + "0" * 52


def uid(number: int) -> str:
    return f"00000000-0000-4000-8000-{number:012}"


@pytest.fixture
def bus(monkeypatch: pytest.MonkeyPatch) -> FakeBus:
    """An in-memory bus that commands connect to instead of a broker."""
    bus = FakeBus()
    bus.observe(
        pod("web", runtimeName="storefront", runtimeId=CONTAINER_ID, labels={"tier": "front"}),
        pod("worker-2", uid(1), labels={"tier": "back"}),
        pod("web", uid(2), namespace="blog"),
        memory_available=(400 << 20, 4 << 30),
    )
    stopped = {"uid": uid(3), "time": ago(5), "runtimeName": "nightly"}
    bus.publish(topics.STOPPED, stopped, namespace="shop", name="batch")
    bus.publish(topics.WORKER, {"worker": "all", "status": "ready"}, worker="all")
    bus.publish_pressure()
    bus.publish_inventory({"kind": "Rest", "usedBytes": 1})
    bus.request()
    bus.evict()

    @asynccontextmanager
    async def cache(*_args: Any, **_kwargs: Any) -> AsyncIterator[Cache]:
        yield bus.cache

    monkeypatch.setattr(BusOptions, "connect", cache)
    monkeypatch.setenv("EVICTD_NODE", NODE)
    return bus


def all_parameters(command: click.Command) -> Iterator[tuple[str, click.Parameter]]:
    yield from ((f"{command.name} {one.opts}", one) for one in command.params)
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from all_parameters(command.get_command(context, name))


def test_all_commands_use_the_shared_parameter_types() -> None:
    for where, parameter in all_parameters(evictd):
        assert not isinstance(parameter.type, click.Choice | click.types.FloatParamType), where
        if "--output" in parameter.opts:
            assert {"json", "yaml"} <= set(parameter.type.choices), where
        if "--namespace" in parameter.opts:
            assert "-n" in parameter.opts, where


@pytest.mark.parametrize(
    ("text", "seconds"), [("90", 90), ("0.5", 0.5), ("500ms", 0.5), ("1h30m", 5400), ("1d", 86400)]
)
def test_durations_are_converted_to_seconds(text: str, seconds: float) -> None:
    assert Duration().convert(text, None, None) == seconds


@pytest.mark.parametrize(
    ("line", "same_as"),
    [
        ("--version", "version"),
        ("help", "--help"),
        ("help config check", "config check --help"),
        ("help ps", "get -h"),
    ],
)
def test_equivalent_forms_print_the_same(run: Run, line: str, same_as: str) -> None:
    result = run(*line.split())
    assert (result.exit_code, result.stdout) == (0, run(*same_as.split()).stdout)


def test_help_groups_the_commands(run: Run) -> None:
    assert {f"{title}:" for title in GROUPS} <= set(run("help", "--all").stdout.splitlines())


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("stauts", "Did you mean 'status'?"),
        ("help rnak", "Did you mean 'rank'?"),
        ("delete pod web", "Did you mean 'request'?"),
        ("get pdos", "Did you mean 'pods'?"),
        ("request web --type hadr", "Did you mean 'Hard'?"),
        ("request web --grace 1500ms", "whole number of seconds"),
        ("request blog/web -n shop", "not in namespace 'shop'"),
        ("status --timeout nan", "not a duration"),
        ("status --timeout -1s", "zero or greater"),
        ("request web --expires-in 290000w", "out of range; use at most 292 years"),
        ("hold 290000w", "not between 1s and 720h"),
        ("hold 60", "the unit is missing"),
        ("hold 1h -n shop", "requires a workload name"),
        ("restore --all -n shop", "requires a workload name"),
        ("withdraw --ended -n shop", "requires a workload name"),
        ("get nodes -l a=b", "only to workloads"),
        ("get pods -l a>b", "is not KEY=VALUE"),
        ("watch all", "one kind"),
    ],
)
def test_usage_errors_name_the_remedy(run: Run, line: str, message: str) -> None:
    result = run(*line.split())
    assert result.exit_code == 2
    assert message in result.stderr


@pytest.mark.parametrize(
    ("line", "word"),
    [("desc", "describe"), ("get evi", "evictions"), ("-n shop rank -o y", "yaml")],
)
def test_bash_completes_commands_kinds_and_choices(line: str, word: str) -> None:
    script = (
        'source <(evictd completion bash); COMP_WORDS=(evictd "$@"); COMP_CWORD=$#; '
        '_evictd_completion evictd; echo "${COMPREPLY[@]}"'
    )
    environment = {"PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin"}
    arguments = ["bash", "-c", script, "bash", *line.split()]
    assert subprocess.check_output(arguments, env=environment, text=True).split() == [word]


@pytest.mark.parametrize(
    ("line", "names"),
    [
        ("get pods -n blog", "blog/web"),
        ("-n=blog get PO", "blog/web"),
        ("--namespace blog ps", "blog/web"),
        ("get containers web -A -n blog", "shop/web blog/web"),
        ("get workload web -n shop", "shop/web"),
        ("get pod/shop/web node/edge-7", "shop/web edge-7"),
        ("get pod storefront nightly", "shop/web shop/batch"),
        ("get pod shop_worker_2 blog-web-1", "shop/worker-2 blog/web"),
        (f"get pod {CONTAINER_ID[:12]}", "shop/web"),
        ("get pods -l tier,tier!=front", "shop/worker-2"),
        ("get pods -l !tier -n shop", "shop/batch"),
        ("get EvictionRequests,evictions storefront", "shop/move shop/pod-1-web"),
        ("get evictions -n blog", ""),
        ("get no -n blog --timeout 30s", "edge-7"),
        ("get pods -n blog -w --timeout 0s", "blog/web"),
    ],
)
def test_get_selects_resources(run: Run, bus: FakeBus, line: str, names: str) -> None:
    result = run(*line.split(), "-o=NAME")
    assert (result.exit_code, result.stdout.split()) == (0, names.split())


@pytest.mark.parametrize(
    "line", ["get pod wbe", "get pod storefront -n blog", "get pod 3f4e", "describe pod web"]
)
def test_unknown_and_ambiguous_names_are_rejected(run: Run, bus: FakeBus, line: str) -> None:
    assert isinstance(run(*line.split()).exception, NotFoundError)


def test_workload_name_takes_precedence_over_container_name(bus: FakeBus) -> None:
    bus.observe(pod("cache", runtimeName="db"), pod("db", uid(1)))
    assert resolve_name(bus.cache, "db") == "db"


@pytest.mark.parametrize("subcommand", ["get", "describe", "watch"])
@pytest.mark.parametrize("kind", sorted(KINDS.keys() - {"events"}))
def test_every_kind_works_with_every_command(
    run: Run, bus: FakeBus, subcommand: str, kind: str
) -> None:
    result = run(subcommand, kind.removesuffix("s"), "-o", "wide", "--timeout", "0s")
    assert result.exit_code == 0, result.exception
    assert NODE in result.stdout


@pytest.mark.parametrize(
    "line", ["get pod storefront", "describe node edge-7", "plan web -n shop", "version"]
)
def test_json_and_yaml_contain_the_same_object(run: Run, bus: FakeBus, line: str) -> None:
    document = json.loads(run(*line.split(), "-o", "json").stdout)
    assert isinstance(document, dict)
    assert yaml.safe_load(run(*line.split(), "-oyaml").stdout) == document


def test_request_accepts_durations_and_prints_only_json(
    run: Run, bus: FakeBus, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(eviction_requests, "FIRST_STATUS_TIMEOUT_SECONDS", 0)
    line = "request storefront --type soft-with-deadline --deadline 5m --grace-period 1m -o json"
    topic = json.loads(run(*line.split()).stdout)["topic"]
    spec = json.loads(bus.router.retained[topic])["spec"]
    assert (spec["type"], spec["deadlineSeconds"], spec["gracePeriodSeconds"]) == (
        "SoftWithDeadline",
        300,
        60,
    )


async def test_watch_by_target_reports_the_deletion(bus: FakeBus) -> None:
    items = watch.watch_selection(
        bus.cache, ResourceSelection(kind="evictions", names=("shop/web",))
    )
    assert (await anext(items)).name == "shop/pod-1-web"
    deletion = asyncio.ensure_future(anext(items))
    await asyncio.sleep(0)
    bus.publish(topics.EVICTION, None, namespace="shop", name="pod-1-web")
    assert (await deletion).document["gone"]


@pytest.mark.parametrize(
    ("line", "count"),
    [("shop-web-1", 1), ("web -n shop", 1), ("-n blog", 0), ("--since 1m", 1), ("--since 10s", 0)],
)
def test_history_filters(
    offline_run: Run, host_root: Path, monkeypatch: pytest.MonkeyPatch, line: str, count: int
) -> None:
    monkeypatch.setattr("evictd.interfaces.cli.history.utc_now", lambda: NOW)
    journal_with(host_root, *evictions(*EVICTED))
    assert len(json.loads(offline_run("history", *line.split(), "-o", "json").stdout)) == count


@pytest.mark.parametrize("flags", [(), ("--force",)])
def test_restore_is_forced_only_on_request(run: Run, bus: FakeBus, flags: tuple[str, ...]) -> None:
    run("restore", "nightly", *flags, "--timeout", "10ms")
    (pending,) = bus.cache.objects(topics.OPERATOR_COMMAND)
    assert pending.message.force is bool(flags)


@pytest.mark.parametrize("target", ["nightly", "--all"])
def test_restore_stays_pending_after_the_timeout(run: Run, bus: FakeBus, target: str) -> None:
    result = run("restore", target, "--timeout", "10ms")
    assert "timed out after 0.01 s; the restore is still pending" in str(result.exception)
    (pending,) = bus.cache.objects(topics.OPERATOR_COMMAND)
    assert json.loads(run("restore", "--end", "-o", "json").stdout) == {"removed": [pending.topic]}
