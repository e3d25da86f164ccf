"""`evictd init` writes a valid configuration and loses no existing settings."""

import os
import re
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import Result
from msgspec import structs

from evictd.app.host_sample import HostSample, sample_host
from evictd.config import load, rules_for
from evictd.interfaces.cli import init
from evictd.interfaces.doctor.probes import processes
from evictd.interfaces.views.configuration.suggested_entries import list_outdated_carriers
from evictd.runtimes.settings import apply_settings, build_settings_lookup, find_settings
from evictd_schemas import Observation, Pod
from evictd_schemas.configuration import Workload
from evictd_schemas.values.decision import Mode

Run = Callable[..., Result]
FILE = Path("evictd.yaml")
SHIPPED = Path(__file__).parents[4] / "deploy" / "evictd.yaml"


def pod(name: str, **fields: Any) -> Pod:
    return Pod(namespace="shop", name=name, uid=name, **fields)


@pytest.fixture(autouse=True)
def pods(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[Pod]:
    """Return the list of running workloads, for the test to fill."""
    running: list[Pod] = []

    def sample(*_args: object, **_options: object) -> HostSample:
        observation = Observation(node="edge", time=datetime.now(UTC), signals={}, pods=(*running,))
        return HostSample(observation=observation, failures={})

    monkeypatch.setattr(init, "sample_host", sample)
    monkeypatch.setattr(processes, "list_processes", lambda _proc: ())
    monkeypatch.chdir(tmp_path)
    return running


def test_suggests_an_entry_per_unconfigured_workload(offline_run: Run, pods: list[Pod]) -> None:
    pods += map(pod, ("api", "postgres16", "db-backup", "feedback"))
    pods += [pod("web", depends_on=("shop/api",)), pod("own", managed_by="evictd")]
    pods += [pod("ssh", protected=True), pod("cart", labelled=True), pod("old", phase="Failed")]
    assert offline_run("init").exit_code == 0
    config = load(FILE)
    assert (config.configuration.mode, config.warnings) == ("observe", ())
    assert config.configuration.workloads == {
        "shop/api": Workload(priority="high"),
        "shop/db-backup": Workload(priority="low"),
        "shop/feedback": Workload(priority="normal"),
        "shop/postgres16": Workload(protect=True),
        "shop/web": Workload(priority="normal"),
    }
    assert offline_run("init", "-").stdout == FILE.read_text()


def test_comments_recommend_truncation(offline_run: Run) -> None:
    offline_run("init", "--config", str(SHIPPED))
    text = FILE.read_text()
    assert "log lines are lost" in text
    assert not load(FILE).configuration.reclaim.truncate_logs.enabled
    FILE.write_text(text.replace("# reclaim:", "reclaim:"))
    assert load(FILE).configuration.reclaim.truncate_logs.enabled


def test_protects_servers_by_their_image_and_says_why(offline_run: Run, pods: list[Pod]) -> None:
    pods += [pod("job-queue", image="redis:7"), pod("edge", image="traefik:v3")]
    pods += [pod("store", image="postgres:16"), pod("backup", image="postgres:16")]
    pods += [pod("stats", image="prometheuscommunity/postgres-exporter")]
    offline_run("init")
    assert load(FILE).configuration.workloads == {
        "shop/backup": Workload(priority="low"),
        "shop/edge": Workload(protect="unless-cause"),
        "shop/job-queue": Workload(protect=True),
        "shop/stats": Workload(priority="normal"),
        "shop/store": Workload(protect=True, evict_processes=True),
    }
    assert re.search("shop/store.*# .*runs postgres, a data store", FILE.read_text())


def test_image_overrides_no_entry_or_label(offline_run: Run, pods: list[Pod]) -> None:
    pods += [pod(name, image="redis") for name in ("cache", "queue", "store")]
    pods += [pod("sessions", image="redis", labelled=True)]
    FILE.write_text('workloads:\n  shop/cache: {priority: low}\n  "q*": {}\n')
    offline_run("init", "--update")
    assert load(FILE).configuration.workloads == {
        "shop/cache": Workload(priority="low"),
        "q*": Workload(),
        "shop/store": Workload(protect=True),
    }


def test_lists_each_swarm_service_once_and_no_build(offline_run: Run, pods: list[Pod]) -> None:
    pods += [pod("app", kind="SwarmTask"), pod("app-2", kind="SwarmTask", aliases=("shop/app",))]
    pods += [pod("buildkit", kind="Build")]
    offline_run("init")
    assert list(load(FILE).configuration.workloads) == ["shop/app"]


def test_workload_with_an_invalid_label_is_not_opted_in(offline_run: Run, pods: list[Pod]) -> None:
    problem = "label evictd.priority=critical: expected an integer"
    pods[:] = [pod("web", label_problems=(problem,))]
    assert offline_run("init").exit_code == 0
    assert not read_settings(pods[0]).labelled


def replicas(service: str, count: int, **fields: Any) -> list[Pod]:
    """Return the containers of a Compose service, named as the Docker runtime names them."""
    if count == 1:
        return [pod(service, service=service, replica_name=f"{service}-1", **fields)]
    fields |= {"service": service, "aliases": (f"shop/{service}",)}
    return [pod(f"{service}-{number + 1}", **fields) for number in range(count)]


def read_settings(workload: Pod) -> Pod:
    settings_for = build_settings_lookup(load(FILE).configuration)
    return apply_settings(workload, find_settings(settings_for, workload))


@pytest.mark.parametrize("first", [1, 2, 3])
def test_service_has_one_entry_at_any_scale(offline_run: Run, pods: list[Pod], first: int) -> None:
    pods += replicas("redis", first)
    offline_run("init")
    assert load(FILE).configuration.workloads == {"shop/redis": Workload(protect=True)}
    for count in (3, 1, 2):
        pods[:] = replicas("redis", count)
        result = offline_run("init", "--update")
        assert ("is unchanged" in result.stdout, result.stderr) == (True, "")
        assert all(read_settings(replica).protected for replica in pods)


@pytest.mark.parametrize("count", [1, 2])
def test_entries_for_replicas_are_kept_with_a_warning(
    offline_run: Run, pods: list[Pod], count: int
) -> None:
    FILE.write_text("workloads:\n  shop/app-1: {protect: true}\n  shop/app-2: {protect: true}\n")
    pods += replicas("app", count)
    result = offline_run("init", "--update")
    assert "is unchanged" in result.stdout
    assert "a further replica would not be; the entry 'shop/app'" in result.stderr


def test_new_replica_gets_the_settings_of_the_others(offline_run: Run, pods: list[Pod]) -> None:
    FILE.write_text("workloads:\n  shop/app-1: {protect: true}\n  shop/app-2: {protect: true}\n")
    pods += replicas("app", 3)
    assert "warning" not in offline_run("init", "--update").stderr
    assert list(load(FILE).configuration.workloads) == ["shop/app-1", "shop/app-2", "shop/app"]
    assert all(read_settings(replica).protected for replica in replicas("app", 4))


@pytest.mark.parametrize(
    "text",
    [
        "workloads:\n  shop/app-2:\n    protect: true\n  # last\n\nmode: act\n",
        "workloads:\n  shop/app-*: {protect: true}\n  shop/app:\n",
        '{"workloads": {"shop/app-2": {"protect": true}\n}}',
        "workloads:\n  a: &safe {protect: true}\n  shop/app-2: *safe\n",
    ],
)
def test_new_entry_hides_no_existing_one(offline_run: Run, pods: list[Pod], text: str) -> None:
    FILE.write_text(text)
    pods += [*replicas("app", 1), pod("api")]
    offline_run("init", "--update")
    assert all(read_settings(workload).labelled for workload in pods)
    assert read_settings(replicas("app", 2)[1]).protected


@pytest.mark.parametrize("is_new_file", [False, True])
@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize(
    "entries",
    [
        '\n  # all\n  "*": {restartAbove: 80%}',
        ' {db: {}, "*": {restartAbove: 80%}}',
        "\n  web: {restartAbove: 80%}",
        "\n  shop/web:\n    restartAbove: 80% # mine",
        "\n  shop/web-1: {restartAbove: 80%}\n  shop/web-2: {restartAbove: 80%}",
    ],
)
def test_workload_with_only_a_restart_level_is_offered_and_keeps_it(
    offline_run: Run, pods: list[Pod], entries: str, count: int, is_new_file: bool
) -> None:
    base = Path("base.yaml") if is_new_file else FILE
    base.write_text(f"workloads:{entries}\n")
    pods += replicas("web", count)
    assert offline_run("init", "--update", "--config", base).exit_code == 0
    for replica in map(read_settings, pods):
        assert (replica.labelled, replica.restart_above) == (True, "80%")
    assert load(FILE).warnings == ()
    assert "is unchanged" in offline_run("init", "--update").output


@pytest.mark.parametrize(
    ("hidden", "priority", "protected"),
    [("{priority: low}", -1000, False), ("{protect: true}", None, True), ("{}", 0, False)],
)
def test_entry_that_a_restart_level_hides_supplies_the_keys(
    offline_run: Run, pods: list[Pod], hidden: str, priority: int | None, protected: bool
) -> None:
    FILE.write_text(f'workloads:\n  shop/web: {{restartAbove: 80%}}\n  "shop/*": {hidden}\n')
    pods.append(pod("web"))
    offline_run("init", "--update")
    web = read_settings(pods[0])
    assert (web.labelled, web.priority, web.protected) == (True, priority, protected)


@pytest.mark.parametrize(("first", "count"), [("shop/app-1", 1), ("shop/app-*", 2), ("*", 2)])
def test_offer_overrides_no_protection_of_a_replica(
    offline_run: Run, pods: list[Pod], first: str, count: int
) -> None:
    FILE.write_text(f"workloads: {{'{first}': {{restartAbove: 1Gi}}, app-2: {{protect: true}}}}")
    pods += replicas("app", count)
    assert "with 1 new entry" in offline_run("init", "--update").stdout
    assert read_settings(replicas("app", 2)[1]).protected


def test_recommended_last_resort_works_once_uncommented(offline_run: Run, pods: list[Pod]) -> None:
    pods.append(pod("web"))
    offline_run("init")
    assert load(FILE).configuration.last_resort != "evict"
    FILE.write_text(FILE.read_text().replace("# lastResort:", "lastResort:"))
    assert load(FILE).configuration.last_resort == "evict"
    assert offline_run("init", "-", "--config", FILE).stdout.count("lastResort:") == 1


def test_only_explicit_dependencies_are_promoted_or_reported(
    offline_run: Run, pods: list[Pod]
) -> None:
    names = ("shop/api", "shop/web")
    pods += [
        pod("api"),
        pod("web"),
        pod("proxy", depends_on=names, inferred_dependencies=names[1:]),
    ]
    result = offline_run("init")
    assert load(FILE).configuration.workloads == {
        "shop/api": Workload(priority="high"),
        "shop/proxy": Workload(protect="unless-cause"),
        "shop/web": Workload(priority="normal"),
    }
    assert "warning: shop/api cannot be evicted" in result.stderr
    assert "set `dependsOn: []` for shop/proxy" in result.stderr


@pytest.mark.parametrize("name", ["a[1]", "*", 'a": b', "a\\x2db.service", "café", "a\u2028b"])
def test_unusual_name_matches_only_itself(offline_run: Run, pods: list[Pod], name: str) -> None:
    pods.append(pod(name))
    offline_run("init")
    settings_for = build_settings_lookup(load(FILE).configuration)
    assert settings_for("shop", name) is not None
    assert settings_for("shop", "a1") is None


@pytest.mark.parametrize("running", [[], [pod("web", labelled=True)]])
def test_file_without_entries_is_valid(
    offline_run: Run, pods: list[Pod], running: list[Pod]
) -> None:
    pods += running
    offline_run("init", "--config", FILE)
    assert load(FILE).configuration.workloads == {}


@pytest.mark.parametrize("flag", ["--update", "--force"])
@pytest.mark.parametrize(
    "text",
    [
        SHIPPED.read_text() + "mode: act # since May\n",
        'mode: act\nworkloads: # mine\n    # the shop\n    "w*": {protect: true}\n\n# end\n',
        "workloads:\r\n  web:\r\n    priority: 5\r\nmode: act",
        'mode: act\nworkloads: {"w*": {protect: true}, "*b": {}} # short\n',
        '{"mode": "act", "workloads": {}}\n',
        '{"mode": "act"}\n',
        "---\nmode: act\n...\n",
        "# nothing yet",
    ],
)
def test_update_only_adds_new_workloads(
    offline_run: Run, pods: list[Pod], text: str, flag: str
) -> None:
    pods += [pod("web"), pod("api"), pod("agent", protected=True)]
    FILE.write_bytes(text.encode())
    before = load(FILE).configuration
    assert "--update" in str(offline_run("init").exception)
    assert offline_run("init", flag).exit_code == 0

    edited, after = FILE.read_bytes().decode(), load(FILE).configuration
    assert structs.replace(after, workloads=before.workloads) == before
    assert after.workloads["shop/api"] == Workload(priority="normal")
    assert after.workloads.items() >= before.workloads.items()
    assert all(comment in edited for comment in re.findall("#.*", text))
    written = FILE.stat().st_mtime_ns
    assert "is unchanged" in offline_run("init", flag).output
    assert (FILE.read_bytes().decode(), FILE.stat().st_mtime_ns) == (edited, written)


def test_update_leaves_an_invalid_file_alone(offline_run: Run) -> None:
    FILE.write_text("mdoe: act\n")
    assert "mdoe" in str(offline_run("init", "--update").exception)
    assert FILE.read_text() == "mdoe: act\n"


def test_local_file_continues_the_one_that_it_replaces(offline_run: Run, pods: list[Pod]) -> None:
    pods.append(pod("web"))
    FILE.write_text("# mine\nmode: act\n")
    local = Path("evictd.local.yaml")
    assert "this host is in act mode" in offline_run("init", local).output
    assert local.read_text().startswith("# mine\nmode: act\n")
    assert [*load(local).configuration.workloads] == ["shop/web"]
    assert FILE.read_text() == "# mine\nmode: act\n"


def test_credentials_stay_private(offline_run: Run) -> None:
    base = Path("base.yaml")
    base.write_text("broker: mqtt://127.0.0.1:1\nbrokerUser: me\nbrokerPassword: hunter2\n")
    base.chmod(0o600)
    result = offline_run("init", "-", "--config", base)
    assert "brokerUser: me" in result.output
    assert "hunter2" not in result.output
    offline_run("init", "--config", base)
    assert "hunter2" in FILE.read_text()
    assert FILE.stat().st_mode == base.stat().st_mode


def test_warns_if_the_mode_is_overridden(offline_run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EVICTD_MODE", "act")
    assert "this host is in act mode" in offline_run("init").output


def test_unreachable_engine_writes_nothing(
    offline_run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(init, "sample_host", sample_host)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/missing.sock")
    assert "cannot list all workloads" in str(offline_run("init").exception)
    assert not FILE.exists()


def test_replaced_settings_are_saved(offline_run: Run) -> None:
    text = "workloads: {shop/db: {protect: true}}\n"
    FILE.write_text(text)
    Path("other.yaml").touch()
    output = offline_run("init", "--force", "--config", "other.yaml").output
    (copy,) = Path().glob("evictd.yaml.*.old")
    assert copy.read_text() == text
    assert copy.name in output


@pytest.mark.parametrize("options", [(), ("--update",)])
def test_reload_command_is_only_suggested_for_an_unknown_image(
    offline_run: Run, pods: list[Pod], options: tuple[str, ...]
) -> None:
    if options:
        FILE.write_text("workloads:\n  db: {protect: true}\n")
    pods += [pod("edge", image="nginx:1.27"), pod("nginx", image="shop-front")]
    pods += [pod("proxy", image="traefik:v3"), pod("nginx-exporter", image="exporter")]
    assert offline_run("init", *options).exit_code == 0
    suggested = re.findall(
        r'"(.+)": {.+}  # .*reloadCommand: \[nginx, -s, reload]', FILE.read_text()
    )
    assert suggested == ["shop/nginx"]
    entries = load(FILE).configuration.workloads
    assert [name for name, item in entries.items() if item.reload_command] == ["shop/edge"]


@pytest.mark.parametrize("key", ["shop/edge", "ed*"])
@pytest.mark.parametrize("script", ["nginx -s reload", r"nginx -t\nnginx -s reload"])
@pytest.mark.parametrize("options", [("--config", "old.yaml"), ("--update",)])
def test_reload_command_is_kept_on_one_line(
    offline_run: Run, pods: list[Pod], key: str, script: str, options: tuple[str, ...]
) -> None:
    source = FILE if "--update" in options else Path("old.yaml")
    source.write_text(f'workloads:\n  {key}: {{reloadCommand: [sh, -c, "{script}"]}}\n')
    written = load(source).configuration.workloads[key]
    pods.append(pod("edge", image="nginx"))
    assert offline_run("init", *options).exit_code == 0
    entries = load(FILE).configuration.workloads
    assert next(iter(entries.values())) == structs.replace(written, protect="unless-cause")
    assert len(FILE.read_text().split("workloads:\n")[1].splitlines()) == len(entries)
    assert "add reloadCommand" not in FILE.read_text()


def read_evict_processes(file: Path) -> tuple[bool, bool | None]:
    """Return the top-level setting, and that of `shop/db`."""
    configuration = load(file).configuration
    return configuration.evict_processes, configuration.workloads["shop/db"].evict_processes


@pytest.mark.parametrize("target", ["new.yaml", "evictd.local.yaml"])
@pytest.mark.parametrize(
    ("base", "expected"),
    [
        pytest.param(SHIPPED.read_text(), (True, True), id="shipped"),
        ("# nothing yet", (True, True)),
        ('{"mode": "observe"}', (True, True)),
        ("---\r\nmode: observe\r\n...\r\n", (True, True)),
        ("evictProcesses: true", (True, True)),
        ("evictProcesses: false", (False, None)),
        ("profile: kubelet", (False, None)),
    ],
)
def test_new_file_evicts_processes_unless_its_base_decides(
    offline_run: Run, pods: list[Pod], target: str, base: str, expected: tuple[bool, bool | None]
) -> None:
    pods.append(pod("db", image="postgres:16"))
    FILE.write_text(base)
    assert offline_run("init", target, "--update", "--config", FILE).exit_code == 0
    assert read_evict_processes(Path(target)) == expected
    assert load(Path(target)).warnings == ()


@pytest.mark.parametrize(
    ("target", "text", "expected"),
    [
        pytest.param("evictd.yaml", SHIPPED.read_text(), (True, True), id="shipped"),
        pytest.param(
            "evictd.yaml", f"{SHIPPED.read_text()}lastResort: none", (False, None), id="edited"
        ),
        ("evictd.yaml", "evictProcesses: false", (False, None)),
        ("evictd.yaml", "evictProcesses: true", (True, True)),
        ("evictd.local.yaml", "mode: act", (False, None)),
        ("evictd.local.yaml", "workloads: {web: {}}", (False, None)),
    ],
)
def test_update_turns_process_eviction_on_only_in_the_shipped_file(
    offline_run: Run, pods: list[Pod], target: str, text: str, expected: tuple[bool, bool | None]
) -> None:
    pods.append(pod("db", image="postgres:16"))
    FILE.write_text(text)
    assert offline_run("init", target, "--update").exit_code == 0
    assert read_evict_processes(Path(target)) == expected


def test_only_postgresql_servers_get_their_own_setting(offline_run: Run, pods: list[Pod]) -> None:
    servers = ("postgis/postgis:16-3.4", "timescale/timescaledb-ha:pg16", "pgvector/pgvector")
    others = ("bitnami/postgres-exporter", "bitnami/pgbouncer", "dpage/pgadmin4", "mysql")
    pods += [pod(f"db{index}", image=image) for index, image in enumerate(servers + others)]
    pods += [pod("backup", image="postgres"), pod("off", image="postgres", evict_processes=False)]
    offline_run("init")
    assert tuple(item.image for item in pods if read_settings(item).evict_processes) == servers
    assert FILE.read_text().count("a runaway query") == len(servers)


def use_compose_environment(monkeypatch: pytest.MonkeyPatch, file: str, broker: str) -> None:
    shared = yaml.safe_load((SHIPPED.parents[1] / file).read_text())["x-environment"]
    monkeypatch.setenv("EVICTD_STACK_BROKER", shared["EVICTD_STACK_BROKER"])
    monkeypatch.setenv("EVICTD_BROKER", broker or shared["EVICTD_BROKER"].partition(":-")[2][:-1])


def read_demo_rules(file: Path) -> Any:
    return rules_for(load(file, variables=os.environ).configuration, "edge", "demo-1")


@pytest.mark.parametrize("compose", [None, "docker-compose.yml"])
@pytest.mark.parametrize(
    "arguments",
    [
        ("new.yaml", "--config", str(SHIPPED.parent / "container/default.yaml")),
        ("evictd.local.yaml",),
        ("evictd.yaml", "--update"),
    ],
    ids=["single container", "checkout", "systemd"],
)
def test_demo_nodes_work_without_settings_in_the_new_file(
    offline_run: Run,
    pods: list[Pod],
    monkeypatch: pytest.MonkeyPatch,
    arguments: tuple[str, ...],
    compose: str | None,
) -> None:
    pods.append(pod("web"))
    FILE.write_text(SHIPPED.read_text())
    if compose:
        use_compose_environment(monkeypatch, compose, "")
    assert offline_run("init", *arguments).exit_code == 0
    target = Path(arguments[0])
    assert yaml.safe_load(target.read_text()).keys() <= {
        "mode",
        "candidates",
        "evictProcesses",
        "workloads",
    }
    assert "demo" not in target.read_text()
    rules = read_demo_rules(target)
    assert (rules.mode, rules.simulated) == (Mode.ACT, True)
    assert rules.thresholds == read_demo_rules(SHIPPED).thresholds
    loaded = load(target, variables=os.environ)
    own = rules_for(loaded.configuration, "demo-1", "demo-1")
    assert own is not None
    assert (own.mode, loaded.warnings) == (Mode.OBSERVE, ())


@pytest.mark.parametrize("target", ["new.yaml", "evictd.local.yaml"])
@pytest.mark.parametrize(
    ("text", "kept"),
    [
        (SHIPPED.read_text() + "# mine\nlastResort: none\n", set()),
        (SHIPPED.read_text().replace("\n", "\r\n"), set()),
        (SHIPPED.read_text() + "evictionHard: {memory.available: 1Gi}\n", {"nodes"}),
        (SHIPPED.read_text() + "broker: mqtt://shared\n", {"serve"}),
        (SHIPPED.read_text().replace("500Mi", "1Gi"), {"nodes"}),
        (SHIPPED.read_text().replace('["demo-*"]', "[]"), {"serve"}),
    ],
    ids=["unrelated", "CRLF", "thresholds", "shared broker", "edited entry", "own serve"],
)
def test_demo_settings_stay_only_where_the_defaults_differ(
    offline_run: Run, monkeypatch: pytest.MonkeyPatch, target: str, text: str, kept: set[str]
) -> None:
    monkeypatch.delenv("EVICTD_BROKER", raising=False)
    FILE.write_bytes(text.encode())
    assert offline_run("init", target, "--config", FILE).exit_code == 0
    assert yaml.safe_load(Path(target).read_text()).keys() & {"serve", "nodes"} == kept


def test_stack_on_a_shared_broker_serves_no_demo_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    use_compose_environment(monkeypatch, "docker-compose.yml", "mqtt://shared:1883")
    FILE.write_text("mode: act")
    assert read_demo_rules(FILE) is None


@pytest.mark.parametrize(
    ("text", "arguments", "candidates"),
    [
        (None, ("evictd.yaml",), "auto"),
        (SHIPPED.read_text(), ("evictd.local.yaml",), "auto"),
        (SHIPPED.read_text(), ("evictd.yaml", "--update"), None),
        ("mode: act\n", ("evictd.yaml", "--update"), None),
        ("mode: act\n", ("evictd.local.yaml",), None),
        ("candidates: labelled\n", ("new.yaml", "--config", "evictd.yaml"), "labelled"),
        ("profile: kubelet\n", ("new.yaml", "--config", "evictd.yaml"), None),
    ],
    ids=["new", "checkout", "shipped", "update", "continued", "written", "kubelet"],
)
def test_only_a_new_file_covers_later_containers(offline_run, pods, text, arguments, candidates):
    pods.append(pod("web"))
    if text is not None:
        FILE.write_text(text)
    assert offline_run("init", *arguments).exit_code == 0
    assert load(Path(arguments[0])).configuration.candidates == candidates


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_update_names_its_entries_and_puts_them_after_a_disabled_key(offline_run, pods, newline):
    pods += [pod("web"), pod("worker"), pod("db")]
    entry = "workloads:\n  shop/web:\n    priority: 1\n    # protect: true\n".replace("\n", newline)
    FILE.write_bytes(f"{entry}# The end{newline}".encode())
    added = offline_run("init", "--update").stdout.splitlines()[1:]
    assert added == ["  shop/db: protected", "  shop/worker: may be stopped, priority low"]
    assert FILE.read_bytes().startswith(f'{entry}  "shop/db"'.encode())


@pytest.mark.parametrize("has_socket_proxy", [False, True])
def test_nginx_gets_its_reload_command_unless_exec_is_forbidden(
    offline_run, pods, has_socket_proxy
):
    pods += [pod("front", image="nginx:1.27"), pod("proxy", image="own")]
    pods += [
        pod("engine-to-stop", protected=True, managed_by="the socket proxy")
    ] * has_socket_proxy
    assert offline_run("init").exit_code == 0
    entries = load(FILE).configuration.workloads
    assert entries["shop/front"].reload_command == (
        None if has_socket_proxy else ("nginx", "-s", "reload")
    )
    assert entries["shop/proxy"].reload_command is None


def test_carriers_with_another_entry_are_listed_for_doctor() -> None:
    FILE.write_text(
        "workloads: {shop/edge: {protect: true}, shop/filter: {}, shop/wg: {protect: unless-cause}}"
    )
    running = [
        pod("edge", image="traefik", protected=True),
        pod("filter", image="adguard/adguardhome"),
        pod("wg", image="wg-easy/wg-easy", protected=True, restarts_as_cause=True),
        pod("later", image="caddy"),
    ]
    assert list_outdated_carriers(load(FILE).configuration, running) == ["shop/edge", "shop/filter"]
