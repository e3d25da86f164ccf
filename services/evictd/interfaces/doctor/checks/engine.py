"""Check the container engine's API access, resource accounting and containers.

Mounting the engine's socket `:ro` does not restrict the API, so many installations use a socket
proxy. Each endpoint is checked separately, because a missing proxy permission would otherwise go
unnoticed until the first eviction.

The container checks find evictd labels mistakenly set as environment variables, tools that restart
stopped containers, and duplicate evictd instances.
"""

import re
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from evictd.app.host_discovery import PODMAN_SOCKET
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.core.text.diagnosis import Diagnosis
from evictd.interfaces.doctor.checks.engine_choice import ENABLE_PODMAN
from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem
from evictd.interfaces.doctor.probes.engine_api import (
    Container,
    EndpointResult,
    EngineProbe,
    environment,
)
from evictd.interfaces.doctor.probes.processes import EvictdInstance
from evictd.runtimes import engine_mount, engine_socket
from evictd.runtimes.docker.client import REFUSED_STATUSES
from evictd.runtimes.docker.labels import KNOWN_LABELS
from evictd.runtimes.docker.naming import PROJECT

RESTART_TOOLS: Mapping[str, tuple[str, str]] = {
    "autoheal": (
        "restarts unhealthy containers",
        (
            "label containers that must keep running evictd.protect=true, or rely on evictd "
            "to restore them"
        ),
    ),
    "watchtower": (
        "recreates containers on update and may start stopped ones",
        "disable WATCHTOWER_REVIVE_STOPPED and WATCHTOWER_INCLUDE_STOPPED",
    ),
    "ouroboros": (
        "recreates containers on update",
        "schedule container updates for periods of low load",
    ),
}
"""Tools that restart containers, by image name: a description and a remedy for each."""
REVIVE_VARIABLES = ("WATCHTOWER_REVIVE_STOPPED", "WATCHTOWER_INCLUDE_STOPPED")
LABEL_VARIABLES = frozenset(re.sub(r"[.-]", "_", name).upper() for name in KNOWN_LABELS)
"""evictd's label names, spelled as environment variables."""
EVICTD_IMAGE = re.compile(r"(^|/)evictd([:@]|$)")
STOPPING_COMMANDS = frozenset({"up", "responder"})
"""Command-line arguments that identify an evictd process that stops workloads."""
NAMES_MAX = 10
UNCAPPED_SHARES_MAX = 4096
"""The CPU weight of the Compose stack, which needs no quota."""

UNTESTED_ENDPOINTS = ("POST /images/prune", "POST /build/prune", "GET /system/df")
"""The prune endpoints cannot be tested safely, and `/system/df` takes several seconds."""
UNTESTED_NOTE = note(
    "engine prunes",
    f"not tested: {', '.join(UNTESTED_ENDPOINTS)}",
    means="permission to prune images and build caches is unknown until the first reclaim",
    remedy="most socket proxies need IMAGES=1, BUILD=1, SYSTEM=1, POST=1",
)
"""Reported so that the operator does not assume that these endpoints passed."""
SLOW_SECONDS = 1.0
"""Slower engine responses noticeably delay workload updates."""
IMAGE_WARNING_COUNT = 100
"""More images than one host normally runs, which suggests that many are unused."""


class OnlineWorker(Struct, frozen=True, kw_only=True):
    """A worker connected to the broker. `machine` is the identity hash of its host."""

    node: str
    worker: str
    machine: str


def check_labels(
    probe: EngineProbe, problems: Sequence[str], unread: Diagnosis | None = None
) -> Iterator[Finding]:
    """Report invalid evictd labels and labels mistakenly set as environment variables."""
    misplaced = [
        (container, name)
        for container in probe.containers
        for name, _ in environment(container)
        if _to_variable_name(name) in LABEL_VARIABLES and not _is_evictd(container)
    ]
    for container, name in misplaced[:NAMES_MAX]:
        label = _to_label_name(name)
        yield problem(
            "labels",
            f"container {container.name.strip('/')} sets {name} as an environment variable",
            means="the variable has no effect: evictd reads this setting from a label",
            remedy=(
                f"use labels: {{{label}: …}} in the Compose file, or `docker run --label {label}=…`"
            ),
        )
    if unread is not None:  # normal on a Swarm worker node
        yield note("labels", unread.problem, remedy=unread.remedy)
    for text in problems[:NAMES_MAX]:
        yield problem(
            "labels",
            text,
            means="the label does not have its intended effect",
            remedy="fix the label and recreate the container",
        )
    if probe.containers_left_out:
        yield note("labels", f"{probe.containers_left_out} containers were not inspected")
    if probe.containers and not misplaced and not problems:
        yield ok("labels", f"no label problems in {len(probe.containers)} containers")


def _to_variable_name(name: str) -> str:
    return re.sub(r"[.-]", "_", name).upper()


def _to_label_name(name: str) -> str:
    return next(
        label for label in KNOWN_LABELS if _to_variable_name(label) == _to_variable_name(name)
    )


def _is_evictd(container: Container) -> bool:
    return EVICTD_IMAGE.search(container.config.image) is not None


def check_restart_tools(probe: EngineProbe) -> Iterator[Finding]:
    """Report running tools, such as Watchtower, that may restart evicted containers."""
    for container in probe.containers:
        image = container.config.image.lower()
        tool = next((name for name in RESTART_TOOLS if name in image), None)
        if tool is None or not container.state.running:
            continue
        behavior, remedy = RESTART_TOOLS[tool]
        variables = dict(environment(container))
        name = container.name.strip("/")
        if any(
            variables.get(variable, "").lower() in ("true", "1") for variable in REVIVE_VARIABLES
        ):
            yield problem(
                f"healer {tool}",
                f"container {name} starts stopped containers",
                means=(
                    "evicted containers restart immediately, and their evictions count as failed"
                ),
                remedy=remedy,
            )
        else:
            yield note(f"healer {tool}", f"container {name} {behavior}", remedy=remedy)


def check_duplicate_instances(
    probe: EngineProbe, twins: Sequence[EvictdInstance]
) -> Iterator[Finding]:
    """Check that at most one evictd instance stops this engine's workloads."""
    containers = {
        _instance_key(container): container
        for container in probe.containers
        if _stops_workloads(container)
    }
    # On cgroup v2, the cgroup of doctor's own container reads `/`, which names no container.
    main_pids = {container.state.pid for container in containers.values() if container.state.pid}
    # `twins` are the evictd processes found in `/proc`. Count those outside the containers above.
    processes = {
        process.state_directory or str(process.pid): process
        for process in twins
        if not process.container and main_pids.isdisjoint((process.pid, process.parent_pid))
    }
    instances = [f"container {item.name.strip('/')}" for item in containers.values()] + [
        f"process {item.pid}"
        + (f" (state in {item.state_directory})" if item.state_directory else "")
        for item in processes.values()
    ]
    if len(instances) > 1:
        yield problem(
            "second evictd",
            (
                f"{len(instances)} evictd instances are running on this host: "
                f"{', '.join(instances[:NAMES_MAX])}"
            ),
            means="in act mode, each evicts independently, so too many workloads are stopped",
            remedy="stop all but one evictd instance",
        )
    else:
        yield ok(
            "second evictd",
            instances[0] + " is the only instance"
            if instances
            else "no evictd instance is running",
        )


def check_cpu_quota(probe: EngineProbe) -> Iterator[Finding]:
    """Report a high CPU weight without a quota, which Docker drops if the kernel has no support."""
    for container in filter(_stops_workloads, probe.containers):
        settings, name = container.host_config, container.name.strip("/")
        has_quota = (settings.cpu_quota or 0) > 0 or settings.nano_cpus
        if (settings.cpu_shares or 0) > UNCAPPED_SHARES_MAX and not has_quota:
            yield note(
                "cpu quota",
                f"container {name} has cpu_shares {settings.cpu_shares}, but no CPU quota",
                means="on a host with one core, evictd's commands can freeze other containers",
                remedy="set `cpu_quota: 80000`; if it is set, the kernel does not support it, so "
                f"set `cpu_shares: {UNCAPPED_SHARES_MAX}`",
            )


def _stops_workloads(container: Container) -> bool:
    """Return whether the container runs an evictd command that stops workloads."""
    command = (*(container.config.entrypoint or ()), *(container.config.cmd or ()))
    return (
        container.state.running
        and _is_evictd(container)
        and not STOPPING_COMMANDS.isdisjoint(command)
    )


def _instance_key(container: Container) -> str:
    """Return a key that groups the containers of one Compose project as one evictd instance."""
    return container.labels.get(PROJECT) or container.id


def check_node_name(home: str, machine: str, every: Sequence[OnlineWorker]) -> Iterator[Finding]:
    """Check that this host has exactly one node name, and that no other host uses it.

    `home` is the local node name, `machine` the host's identity and `every` the online workers.
    A fleet's center is not a node, so its host can also have a node's name.
    """
    other_names = sorted(
        {
            worker.node
            for worker in every
            if worker.machine == machine and worker.node != home
            if CENTRAL_NODE not in (home, worker.node)
        }
    )
    if other_names:
        yield problem(
            "node name",
            (
                f"this host publishes under several node names: {home}, "
                f"{', '.join(other_names[:NAMES_MAX])}"
            ),
            means="two evictd instances run on this host, or an old node name was never cleared",
            remedy=(
                "set one name with EVICTD_NODE, stop the other instance, and clear its topics "
                "with empty retained messages"
            ),
        )
    other_hosts = sorted(
        {
            worker.machine
            for worker in every
            if worker.node == home and worker.machine not in ("", machine)
        }
    )
    if other_hosts:
        yield problem(
            "node name",
            f"node name {home} is in use by another host",
            means="evictd refuses to start under this node name (exit code 3)",
            remedy="rename one of the two nodes with EVICTD_NODE",
        )
    if not other_names and not other_hosts:
        yield ok("node name", f"{home} is used only by this host")


class EndpointRequirement(Struct, frozen=True, kw_only=True):
    """The impact of blocking an engine endpoint, and the socket proxy settings that allow it."""

    impact: str
    variables: tuple[str, ...]
    expression: str
    when_acting: bool = False


REQUIRED_ENDPOINTS = {
    "GET /version": EndpointRequirement(
        impact="evictd cannot use the engine's API", variables=("VERSION=1",), expression="version"
    ),
    "GET /info": EndpointRequirement(
        impact="the host name and cgroup capabilities cannot be read from the engine",
        variables=("INFO=1",),
        expression="info",
    ),
    "GET /containers/json": EndpointRequirement(
        impact="containers cannot be listed",
        variables=("CONTAINERS=1",),
        expression="containers/json",
    ),
    "GET /containers/{id}/json": EndpointRequirement(
        impact="containers cannot be inspected, so none are monitored",
        variables=("CONTAINERS=1",),
        expression="containers/[^/]+/json",
    ),
    "GET /containers/{id}/stats": EndpointRequirement(
        impact="the resource usage of VM-isolated containers cannot be measured",
        variables=("CONTAINERS=1",),
        expression="containers/[^/]+/stats",
    ),
    "GET /images/{id}/json": EndpointRequirement(
        impact="labels inherited from an image cannot be distinguished from container labels",
        variables=("IMAGES=1",),
        expression="images/.+/json",
    ),
    "GET /images/{id}/history": EndpointRequirement(
        impact="the legacy builder's leftovers cannot be told from commits, so they are kept",
        variables=("IMAGES=1",),
        expression="images/.+/history",
        when_acting=True,
    ),
    "GET /images/json": EndpointRequirement(
        impact="unused images cannot be found",
        variables=("IMAGES=1",),
        expression="images/json",
        when_acting=True,
    ),
    "GET /events": EndpointRequirement(
        impact="new containers are detected only at the next sample, up to 10 s later",
        variables=("EVENTS=1",),
        expression="events",
    ),
    "POST /containers/{id}/stop": EndpointRequirement(
        impact="no workload can be stopped",
        variables=("POST=1", "CONTAINERS=1", "ALLOW_STOP=1"),
        expression="containers/[^/]+/stop",
        when_acting=True,
    ),
    "POST /containers/{id}/start": EndpointRequirement(
        impact="evicted containers cannot be restored",
        variables=("POST=1", "CONTAINERS=1", "ALLOW_START=1"),
        expression="containers/[^/]+/start",
        when_acting=True,
    ),
    "DELETE /images/sha256:{id}": EndpointRequirement(
        impact="dangling images are pruned instead, which can make a running pull or build fail",
        variables=("IMAGES=1", "POST=1"),
        expression="images/sha256:[0-9a-f]{64}",
        when_acting=True,
    ),
    "DELETE /images/{id}": EndpointRequirement(
        impact="unused images cannot be removed",
        variables=("IMAGES=1", "POST=1"),
        expression="images/.+",
        when_acting=True,
    ),
    "DELETE /containers/{id}": EndpointRequirement(
        impact="dead containers cannot be removed",
        variables=("CONTAINERS=1", "POST=1"),
        expression="containers/[^/]+",
        when_acting=True,
    ),
}
"""The engine endpoints that evictd uses. `variables` apply to the Tecnativa and LinuxServer socket
proxies; `expression` applies to proxies configured with regular expressions.
"""
OPTIONAL_ENDPOINTS = {
    "GET /containers/{id}/stats": REQUIRED_ENDPOINTS["GET /containers/{id}/stats"].impact,
    "GET /images/json": "dangling images cannot be found, so they are not removed",
}
"""Endpoints that few hosts need, with the impact of blocking each. Denial is only a note, except
that the image list is required when unused image removal is enabled.
"""


def check_endpoint(
    result: EndpointResult, *, acts: bool, stops: bool = True, images: bool = True
) -> Finding:
    """Check access to one engine endpoint. A 404 response shows that the call was allowed.

    `acts`: the mode is `act`. `stops`: this worker may stop workloads. `images`: unused image
    removal is enabled.
    """
    check = f"engine {result.endpoint}"
    requirement = REQUIRED_ENDPOINTS[result.endpoint]
    if result.status is None:
        return problem(
            check,
            result.why or "no response",
            means=requirement.impact,
            remedy=(
                "the engine hung or the socket proxy dropped the request; check the logs of both"
            ),
        )
    if result.status < 300 or result.status in (304, 404, 409):
        return ok(check, "allowed")
    refused = result.status in REFUSED_STATUSES
    if refused and requirement.when_acting and not stops:
        return ok(
            check,
            (f"refused ({result.status}), but not needed: this worker does not stop workloads"),
        )
    text = (
        f"refused ({result.status})" if refused else f"returned HTTP {result.status}: {result.why}"
    )
    remedy = _proxy_remedy(result.endpoint, requirement) if refused else "check the engine's log"
    if refused and (impact := _optional_impact(result.endpoint, images=images)) is not None:
        return note(check, text, means=impact, remedy=remedy)
    if requirement.when_acting and not acts:
        return note(check, text, means=f"in act mode, {requirement.impact}", remedy=remedy)
    return problem(check, text, means=requirement.impact, remedy=remedy)


def _optional_impact(endpoint: str, *, images: bool) -> str | None:
    """Return the impact of blocking an optional endpoint, or None if it is required."""
    return None if endpoint == "GET /images/json" and images else OPTIONAL_ENDPOINTS.get(endpoint)


def _proxy_remedy(endpoint: str, requirement: EndpointRequirement) -> str:
    method = endpoint.partition(" ")[0]
    variables = ", ".join(requirement.variables)
    rule = f"{requirement.expression} to -allow{method}"
    if method == "DELETE":  # a proxy may have no rule for this method yet
        rule += rf", or else the line `- -allowDELETE=(/v1\.[0-9]+)?/{requirement.expression}`"
    return f"set {variables} on the socket proxy or, if it uses regular expressions, add {rule}"


class SocketFacts(Struct, frozen=True, kw_only=True):
    """The engine's socket file. `usable` means that this user can read and write it."""

    path: str
    exists: bool = False
    usable: bool = False
    group: str = ""
    loss: str = ""
    """Why a mounted socket that the engine has removed cannot be replaced; otherwise empty."""
    mount_error: str = ""
    """Says that the container was started without the socket; otherwise empty."""


class EngineFacts(Struct, frozen=True, kw_only=True):
    """The container engine's settings and probe results.

    - `address`: None if no engine is monitored.
    - `wanted`, `disabled`: the configuration explicitly enables or disables the engine.
    - `named`: `DOCKER_HOST` is set.
    - `dangling`, `images`, `containers`: removal of dangling images, unused images or dead
      containers is enabled.
    - `has_podman`: Podman is installed.
    - `probe`: the results of the API probe, made as the local `user`.
    - `acts`: the mode is `act`, so a denied stop is a problem rather than a note.
    - `stops`: the worker being diagnosed may have to stop workloads.
    """

    address: str | None = None
    wanted: bool = False
    disabled: bool = False
    named: bool = False
    dangling: bool = False
    images: bool = False
    containers: bool = False
    socket: SocketFacts | None = None
    has_podman: bool = False
    probe: EngineProbe = EngineProbe()
    user: str = ""
    acts: bool = False
    stops: bool = True


def check_engine(facts: EngineFacts) -> Iterator[Finding]:
    """Check the engine's connectivity, endpoint permissions and response times."""
    if facts.address is None:
        yield from _check_missing_engine(facts)
        return
    first = (
        facts.probe.answers[0] if facts.probe.answers else EndpointResult(endpoint="GET /version")
    )
    if first.status is None:
        yield _diagnose_unreachable(facts, first)
        return
    yield _report_version(facts)
    for result in facts.probe.answers:
        yield check_endpoint(result, acts=facts.acts, stops=facts.stops, images=facts.images)
    if facts.socket is None and facts.stops:
        yield UNTESTED_NOTE
    yield from _check_latency(facts.probe)


def _check_missing_engine(facts: EngineFacts) -> Iterator[Finding]:
    if facts.disabled:
        yield ok("engine", "not used, because sources.runtimes.docker.enabled is false")
        return
    setting = "sources.runtimes.docker.socket"
    podman = f"for Podman, {ENABLE_PODMAN}; otherwise, " if facts.has_podman else ""
    if facts.wanted:
        yield problem(
            "engine",
            "the container engine is enabled, but its socket was not found",
            means="containers cannot be monitored or stopped",
            remedy=f"{podman}start the engine, or specify its socket with {setting} or DOCKER_HOST",
        )
        return
    location = "" if facts.socket is None else f" at {facts.socket.path}"
    yield note(
        "engine",
        f"no container engine found{location}: containers are not monitored or stopped",
        remedy=f"{podman}if an engine is installed, specify its socket with {setting} "
        "or DOCKER_HOST",
    )


def _diagnose_unreachable(facts: EngineFacts, result: EndpointResult) -> Finding:
    """Report an unreachable engine as a missing socket, denied access or no response."""
    socket, means = facts.socket, "containers cannot be monitored or stopped"
    if socket is not None and socket.mount_error:
        return problem("engine", socket.mount_error, means=means, remedy=engine_mount.REMEDY)
    if socket is not None and socket.loss:
        return problem("engine", socket.loss, means=means, remedy=engine_socket.REMEDY)
    is_podman_socket = socket is not None and socket.path.endswith(PODMAN_SOCKET)
    if socket is not None and not socket.exists:
        may_be_podman = is_podman_socket or facts.has_podman
        return problem(
            "engine",
            f"{socket.path} does not exist",
            means=means,
            remedy="start the engine"
            + (f"; for Podman, {ENABLE_PODMAN}" if may_be_podman else "")
            + ("; the socket path comes from DOCKER_HOST" if facts.named else "")
            + "; in a container, mount the socket",
        )
    if socket is not None and not socket.usable:
        group = socket.group or "docker"
        return problem(
            "engine",
            f"{facts.user or 'this user'} has no permission to use {socket.path}",
            means=means,
            remedy=(
                f"run evictd as root, or add its user to the group {group} (`usermod -aG "
                f"{group} USER`, then log in again); socket access is equivalent to root"
            ),
        )
    hint = "the address comes from DOCKER_HOST; " if facts.named else ""
    hint += f"{ENABLE_PODMAN}; otherwise, " if is_podman_socket else ""
    return problem(
        "engine",
        f"{facts.address} is not responding: {result.why or 'unknown error'}",
        means=means,
        remedy=f"{hint}check that the engine and any socket proxy are running and not hung",
    )


def is_podman(probe: EngineProbe) -> bool:
    """Return whether the engine's version response lists a Podman component."""
    version = probe.version
    components = () if version is None else version.components or ()
    return any("podman" in component.name.lower() for component in components)


def _report_version(facts: EngineFacts) -> Finding:
    probe = facts.probe
    version = "" if probe.version is None else probe.version.version
    if is_podman(probe):
        return note(
            "engine",
            f"Podman {version} at {facts.address}",
            means=(
                "containers started by a systemd unit or Quadlet are managed by systemd; "
                "other users' Podman containers are not visible"
            ),
        )
    return ok("engine", f"Docker {version} at {facts.address}")


def _check_latency(probe: EngineProbe) -> Iterator[Finding]:
    for result in probe.answers:
        if result.status is not None and result.seconds > SLOW_SECONDS:
            yield note(
                "engine speed",
                f"{result.endpoint} took {result.seconds:g} s",
                means="workload updates are delayed; host memory sampling is unaffected",
            )


def check_engine_info(probe: EngineProbe) -> Iterator[Finding]:
    """Check the cgroup accounting support and image count that the engine reports."""
    info = probe.information
    if info is None:
        return
    if info.memory_limit is False:
        yield problem(
            "engine memory",
            "the engine reports that memory accounting is disabled (MemoryLimit false)",
            means=(
                "container memory usage is estimated from processes, and memory limits have "
                "no effect"
            ),
            remedy="enable the memory cgroup at boot; see the `memory cgroup` check",
        )
    elif info.memory_limit:
        yield ok("engine memory", "container memory accounting is enabled")
    if info.pids_limit is False:
        yield note(
            "engine pids",
            "container PID accounting is disabled",
            means="workloads cannot be ranked by PID usage",
            remedy="enable the pids cgroup (`cgroup_enable=pids` at boot on older kernels)",
        )
    # cgroup v2 has no such switch, and Podman reports false there although it counts swap.
    if info.swap_limit is False and info.cgroup_version != "2":
        yield note(
            "engine swap",
            "container swap accounting is disabled",
            means="swapped-out memory is ignored when ranking containers",
            remedy="add swapaccount=1 to the kernel command line",
        )
    if info.images > max(IMAGE_WARNING_COUNT, 5 * info.containers):
        yield note(
            "engine images",
            f"{info.images} images for {info.containers} containers",
            means="removing unused images is the least disruptive way to free disk space",
            remedy=(
                "enable reclaim.unusedImages, or run `docker image prune --all --filter "
                "until=168h` while no pull or build runs"
            ),
        )
