"""Keep the method and parameter names of earlier releases working after a rename.

Struct fields are never renamed, because nothing could keep `structs.replace(value, old=...)`
working.
"""

import inspect
import warnings
from collections.abc import Callable, Mapping
from functools import wraps
from types import ModuleType
from typing import Any

LOOPBACK = ("127.", "::1", "localhost")
"""A released constant that evictd no longer uses."""

RENAMED: dict[str, dict[str, str]] = {
    "collector.schedule": {"PsiTrigger.arm(path)": "PsiTrigger.arm(place)"},
    "collector.service": {
        "Collector.__init__(context)": "Collector.__init__(outside)",
        "Collector.problems()": "Collector.troubles()",
        "Collector.statistics()": "Collector.figures()",
    },
    "controller.service": {
        "Controller.__init__(context)": "Controller.__init__(outside)",
        "Controller.statistics()": "Controller.figures()",
    },
    "doctor.checks.broker": {"check_mosquitto_config(path)": "check_mosquitto_config(place)"},
    "doctor.checks.engine": {
        "check_duplicate_instances(probe)": "check_duplicate_instances(sight)",
        "check_engine_info(probe)": "check_engine_info(sight)",
        "check_labels(probe)": "check_labels(sight)",
        "check_restart_tools(probe)": "check_restart_tools(sight)",
        "is_podman(probe)": "is_podman(sight)",
    },
    "doctor.checks.oom": {"check_oom_killers(thresholds)": "check_oom_killers(ours)"},
    "evaluator.service": {
        "Evaluator.__init__(context)": "Evaluator.__init__(outside)",
        "Evaluator.statistics()": "Evaluator.figures()",
    },
    "evaluator.step": {
        "evaluate(state, update)": "evaluate(watch, given)",
        "is_node_expired(state)": "is_node_expired(watch)",
    },
    "evictor.service": {
        "Evictor.__init__(context)": "Evictor.__init__(outside)",
        "Evictor.statistics()": "Evictor.figures()",
    },
    "infra.broker.acl": {"access_list(responders)": "access_list(askings)"},
    "infra.broker.mosquitto": {"OwnedBroker.__init__(responders)": "OwnedBroker.__init__(askings)"},
    "infra.bus.router": {"Router.attach_link(link)": "Router.mirror(mirror)"},
    "infra.bus.workload_topics": {
        "ExternalTopics.publish()": "ExternalTopics.say()",
        "ExternalTopics.subscribe()": "ExternalTopics.hear()",
    },
    "infra.worker.inbox": {"Inbox.feed(update)": "Inbox.feed(given)"},
    "responder.builtin.policy.stop_state_machine": {
        "respond(state, update)": "respond(duty, given)"
    },
    "runtimes.cgroup.runtime": {"CgroupRuntime.__init__(paths)": "CgroupRuntime.__init__(places)"},
    "runtimes.docker.runtime": {
        "DockerRuntime.__init__(paths)": "DockerRuntime.__init__(places)",
        "DockerRuntime.exists()": "DockerRuntime.keeps()",
        "DockerRuntime.find_detached()": "DockerRuntime.bereft()",
        "DockerRuntime.preview_reclaim()": "DockerRuntime.rehearse()",
        "DockerRuntime.reclaim(should_continue)": "DockerRuntime.reclaim(go_on)",
        "DockerRuntime.track_usage()": "DockerRuntime.attend()",
    },
    "runtimes.systemd.runtime": {
        "SystemdRuntime.__init__(paths)": "SystemdRuntime.__init__(places)"
    },
    "runtimes.systemd.systemctl_client": {
        "Manager.stop(check)": "Manager.stop(judge)",
        "Manager.stop_sets()": "Manager.wholes()",
    },
    "testing.fake_runtime": {"FakeRuntime.exists()": "FakeRuntime.keeps()"},
}
"""Module below `evictd`, then current spelling, to released spelling.

Only the renamed parameters are listed.
"""


def install_old_names(module: ModuleType) -> None:
    """Make the functions and methods of a module answer to their released names as well."""
    for current, released in RENAMED.get(module.__name__.removeprefix("evictd."), {}).items():
        class_name, name, parameters = _parse(current)
        _, old_name, old_parameters = _parse(released)
        owner = getattr(module, class_name) if class_name else module
        keywords = dict(zip(old_parameters, parameters, strict=True))
        notice = None if name == old_name else f"{released} has been renamed to {current}"
        setattr(owner, old_name, _forward(getattr(owner, name), keywords, notice))
        if name != old_name:
            _adopt_overrides(owner, old_name, name)


def _parse(spelling: str) -> tuple[str, str, list[str]]:
    path, _, parameters = spelling.removesuffix(")").partition("(")
    class_name, _, name = path.rpartition(".")
    return class_name, name, parameters.split(", ") if parameters else []


def _forward(
    function: Callable[..., Any], keywords: Mapping[str, str], notice: str | None
) -> Callable[..., Any]:
    """Wrap a function so that it also accepts old `keywords`, and warns with `notice` if set."""

    def translate(named: dict[str, Any]) -> dict[str, Any]:
        if notice is not None:
            warnings.warn(notice, DeprecationWarning, stacklevel=3)
        for old in named.keys() & keywords.keys():
            message = f"parameter {old} of {function.__qualname__} is now {keywords[old]}"
            warnings.warn(message, DeprecationWarning, stacklevel=3)
            named[keywords[old]] = named.pop(old)
        return named

    def call(*arguments: Any, **named: Any) -> Any:
        return function(*arguments, **translate(named))

    async def call_async(*arguments: Any, **named: Any) -> Any:
        return await function(*arguments, **translate(named))

    wrapper = wraps(function)(call_async if inspect.iscoroutinefunction(function) else call)
    # Programs that inspect the signature, such as `mock.create_autospec`, must see the old names.
    signature, old_names = inspect.signature(function), {new: old for old, new in keywords.items()}
    vars(wrapper)["__signature__"] = signature.replace(
        parameters=[
            item.replace(name=old_names.get(name, name))
            for name, item in signature.parameters.items()
        ]
    )
    return wrapper


def _adopt_overrides(owner: Any, old_name: str, name: str) -> None:
    """Make evictd call a subclass's method that overrides the old name."""
    previous = vars(owner).get("__init_subclass__")

    def on_subclass(subclass: Any, /, **options: Any) -> None:
        if previous is None:
            super(owner, subclass).__init_subclass__(**options)
        else:
            previous.__func__(subclass, **options)
        if old_name in vars(subclass) and name not in vars(subclass):
            setattr(subclass, name, vars(subclass)[old_name])

    owner.__init_subclass__ = classmethod(on_subclass)
