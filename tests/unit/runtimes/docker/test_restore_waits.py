"""Which changes on an engine make an automatic restore unwanted."""

import json
from datetime import UTC, datetime, timedelta

import pytest
from aiohttp import web
from tests.unit.runtimes.docker import coolify, kamal
from tests.unit.runtimes.docker.engine_double import EngineDouble
from tests.unit.runtimes.docker.listings import list_pods

from evictd.core.text.restore_outlook import describe_outlook
from evictd.core.workload_rules.restore_waits import SurroundingsQuery, find_wait
from evictd.runtimes.docker import DockerRuntime, Engine, surroundings
from evictd_schemas import Reason, Stopped

EVICTED = 100
"""All times are in seconds before the present."""


def ago(seconds):
    return datetime.now(UTC) - timedelta(seconds=seconds)


class Host(EngineDouble):
    """An engine that keeps its last 256 events, and a runtime for it."""

    def __init__(self, socket):
        super().__init__(socket)
        self.runtime = DockerRuntime(Engine(self.address))

    def run(self, service, project="shop", policy="no", **labels):
        labels |= {"com_docker_compose_project": project, "com_docker_compose_service": service}
        container = self.add(str(len(self.listing)), f"{project}-{service}", **labels)
        self.inspections[container]["HostConfig"] = {"RestartPolicy": {"Name": policy}}
        return self.start(container, 1_000)

    def start(self, container, seconds):
        self._set(container, "running", Running=True, StartedAt=ago(seconds).isoformat())
        return container

    def end(self, container, seconds, action="stop"):
        self._set(container, "exited", Running=False, FinishedAt=ago(seconds).isoformat())
        self.log(container, action, seconds)
        return container

    def log(self, container, action, seconds=0):
        event = {"Action": action, "Actor": {"ID": container}, "time": ago(seconds).timestamp()}
        self.events = [*self.events, event][-256:]

    def displace_events(self):
        for _ in range(256):
            self.log("other", "exec_start")

    async def check(self, victim, evicted=(), query=None, **fields):
        details = self.inspections[victim]
        record = Stopped(
            uid="1",
            time=ago(EVICTED - 10),
            stop_time=ago(EVICTED),
            runtime_id=victim,
            runtime_name=details["Name"][1:],
            labels=details["Config"]["Labels"],
            **fields,
        )
        query = query or SurroundingsQuery(frozenset(evicted))
        wait = find_wait(record, await self.runtime.read_surroundings(record, query))
        return wait and wait.code

    def _set(self, container, status, **state):
        self.inspections[container]["State"] |= state
        next(item for item in self.listing if item["Id"] == container)["State"] = status

    async def _stream(self, request):
        events = [item for item in self.events if item["time"] >= float(request.query["since"])]
        if filters := json.loads(request.query.get("filters", "{}")):
            events = [item for item in events if item["Actor"]["ID"] in filters["container"]]
            events = [item for item in events if item["Action"] in filters["event"]]
        return web.Response(text="".join(f"{json.dumps(item)}\n" for item in events))


@pytest.fixture
async def host(tmp_path, monkeypatch):
    monkeypatch.setattr(surroundings, "_read_boot_time", lambda: ago(5_000))
    async with Host(tmp_path / "engine.sock") as host:
        yield host
        await host.runtime.close()


@pytest.fixture
def worker(host):
    return host.end(host.run("worker"), EVICTED)


@pytest.mark.parametrize(
    ("exits", "waits"),
    [
        ([], False),
        ([(50, "stop")], True),
        ([(EVICTED - 5, "stop")], True),
        ([(EVICTED + 5, "stop")], False),
        ([(50, "die")], False),
        ([(60, "die"), (50, "stop")], True),
        ([(60, "stop"), (50, "die")], False),
    ],
)
async def test_last_sibling_must_have_been_stopped_since_the_eviction(host, worker, exits, waits):
    host.run("db", project="other")
    host.run("backup", com_docker_compose_oneoff="True")
    for number, ending in enumerate(exits):
        host.end(host.run(f"sibling{number}"), *ending)
    assert await host.check(worker) == ("ProjectStopped" if waits else None)


@pytest.mark.parametrize(
    ("services", "depends_on", "waits"),
    [
        (["importer"], (), False),
        (["importer", "importer"], (), False),
        (["importer"], ("shop/importer",), True),
        (["db", "importer"], (), True),
        (["importer", "db"], (), True),
        (["db"], (), True),
    ],
)
async def test_stopping_only_the_cause_makes_room(host, worker, services, depends_on, waits):
    host.end(host.run("migration"), 70, "die")
    host.end(host.run("admin"), EVICTED + 50)
    for number, service in enumerate(services):
        replica = {"com_docker_compose_container-number": str(number + 1)}
        host.end(host.run(service, **replica), 50 - number)

    cause = "shop/importer-2" if services.count("importer") > 1 else "shop/importer"
    code = await host.check(worker, cause=cause, depends_on=depends_on)
    assert code == ("ProjectStopped" if waits else None)


async def test_running_sibling_ends_the_wait_unless_it_is_being_stopped(host, worker):
    host.end(host.run("db"), 50)
    replica = host.start(host.run("worker"), 40)
    host.log(replica, "kill", 30)  # It has survived that signal.
    assert await host.check(worker) is None
    host.log(replica, "kill", 2)
    assert await host.check(worker) == "ProjectStopped"


async def test_stops_by_evictd_do_not_count(host, worker):
    db = host.end(host.run("db"), 50)
    assert await host.check(worker, evicted={db}) is None
    host.start(db, 40)
    (listed,) = (await host.runtime.list()).workloads
    host.end(db, 0)
    await host.runtime.stop(listed.reference, 0)
    assert await host.check(worker) is None


@pytest.mark.parametrize("policy", ["no", "unless-stopped"])
async def test_wait_outlasts_its_events_but_not_the_engine(host, worker, policy):
    host.end(host.run("db", policy=policy), 50)
    assert await host.check(worker) == "ProjectStopped"
    host.displace_events()
    assert await host.check(worker) == "ProjectStopped"
    host.events.clear()
    assert await host.check(worker) is None
    host.displace_events()
    assert await host.check(worker) is None


@pytest.mark.parametrize(("policy", "expected"), [("no", None), ("always", "ProjectStopped")])
async def test_restart_policy_decides_if_the_events_were_missed(host, worker, policy, expected):
    host.end(host.run("db", policy=policy), 50)
    host.displace_events()
    assert await host.check(worker) == expected


async def test_stop_before_a_reboot_does_not_count(host, worker, monkeypatch):
    host.end(host.run("db"), 50)
    monkeypatch.setattr(surroundings, "_read_boot_time", lambda: ago(20))
    assert await host.check(worker) is None


@pytest.mark.parametrize("is_rollback", [False, True])
@pytest.mark.parametrize("platform", ["kamal", "coolify"])
async def test_release_counts_while_it_runs_whenever_it_was_started(host, platform, is_rollback):
    if platform == "kamal":
        releases = [kamal.deploy(host, name) for name in (kamal.OLD, kamal.NEW)]
    else:
        releases = [coolify.deploy(host, "0", coolify.OLD), coolify.deploy(host, "1", coolify.NEW)]
    host.start(kamal.deploy(host, "shop-web-staging-v2", destination="staging"), 10)
    victim, other = reversed(releases) if is_rollback else releases
    host.end(victim, EVICTED)
    host.start(other, EVICTED + 5)
    assert await host.check(victim) == "OtherRelease"
    host.start(other, EVICTED - 5)
    assert await host.check(victim) == "OtherRelease"
    host.end(other, 1)
    assert await host.check(victim) is None


@pytest.mark.parametrize("exception", [None, "detached", "policy", "entry", "label", "compose"])
async def test_foreground_run_is_not_repeated(host, exception):
    labels = {"evictd_restore": "auto"} if exception == "label" else {}
    container = host.run("job") if exception == "compose" else host.add("1", "job", **labels)
    details, policy = host.inspections[container], "on-failure" if exception == "policy" else "no"
    details["Config"]["AttachStdout"] = exception != "detached"
    details["HostConfig"] = {"RestartPolicy": {"Name": policy}}
    settings = "workloads: {job: {restore: auto}}" if exception == "entry" else "{}"
    (pod,) = (await list_pods(host, settings)).values()
    outlook, text = describe_outlook(
        pod, Reason(signal="memory.available"), is_stopped_by_evictd=True
    )
    assert pod.restore == outlook == ("auto" if exception else "manual")
    assert ("foreground" in text) is (exception is None)


@pytest.mark.parametrize("stopped_by_operator", [0, 3])
async def test_one_query_reads_each_container_once(host, stopped_by_operator):
    evicted = [host.end(host.run(f"evicted-{number}"), EVICTED) for number in range(4)]
    for number in range(stopped_by_operator):
        host.end(host.run(f"other-{number}"), 50)
    query = SurroundingsQuery(frozenset(evicted))

    waits = {await host.check(container, query=query) for container in evicted}

    assert waits == {"ProjectStopped" if stopped_by_operator else None}
    assert len(host.calls) == len(set(host.calls))
