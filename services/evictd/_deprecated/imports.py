"""Serve the names that release 0.1.0 exported at their old import paths.

An import hook gives each module in `ALIASES` a `__getattr__`, and creates the module if it no
longer exists. A name's new module is imported on first use, with a `DeprecationWarning`.
The hook also applies `members.RENAMED` to the modules that it names.
"""

import sys
import warnings
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

from evictd._deprecated.members import RENAMED, install_old_names

ALIASES: dict[str, dict[str, str]] = {
    "cli.checkup.broker": {
        "BrokerFacts": "evictd.doctor.checks.broker:BrokerFacts",
        "LISTED_NEAR": "evictd.doctor.checks.broker:RETAINED_WARNING_COUNT",
        "LISTED_STOCK": "evictd.doctor.checks.broker:DEFAULT_RETAINED_LIMIT",
        "SLOW_SECONDS": "evictd.doctor.checks.broker:SLOW_SECONDS",
        "findings": "evictd.doctor.checks.broker:check_broker",
    },
    "cli.checkup.broker_file": {
        "BrokerFile": "evictd.doctor.checks.broker:MosquittoConfig",
        "CHECK": "evictd.doctor.checks.broker:CONFIG_CHECK",
        "LOOPBACK": "evictd._deprecated.members:LOOPBACK",
        "Listener": "evictd.doctor.checks.broker:Listener",
        "MQTT_PORT": "evictd.doctor.checks.broker:MQTT_PORT",
        "PACKET_BYTES_NEEDED": "evictd.doctor.checks.broker:PACKET_BYTES_NEEDED",
        "QUEUE_MANY": "evictd.doctor.checks.broker:EXCESSIVE_QUEUE_LENGTH",
        "QUEUE_NEEDED": "evictd.doctor.checks.broker:REQUIRED_QUEUE_LENGTH",
        "QUEUE_STOCK": "evictd.doctor.checks.broker:DEFAULT_QUEUE_LENGTH",
        "SAVE_SECONDS_FEW": "evictd.doctor.checks.broker:AUTOSAVE_SECONDS_MIN",
        "findings": "evictd.doctor.checks.broker:check_mosquitto_config",
        "read": "evictd.doctor.checks.broker:parse_mosquitto_config",
    },
    "cli.checkup.clock": {
        "AHEAD": "evictd.doctor.checks.host:FUTURE_FILE_TOLERANCE",
        "ClockFacts": "evictd.doctor.checks.host:ClockFacts",
        "FIRST_YEAR": "evictd.doctor.checks.host:EARLIEST_PLAUSIBLE_YEAR",
        "findings": "evictd.doctor.checks.host:check_clock",
    },
    "cli.checkup.containers": {
        "DECIDING": "evictd.doctor.checks.engine:STOPPING_COMMANDS",
        "EVICTD_IMAGE": "evictd.doctor.checks.engine:EVICTD_IMAGE",
        "HEALERS": "evictd.doctor.checks.engine:RESTART_TOOLS",
        "LABEL_VARIABLES": "evictd.doctor.checks.engine:LABEL_VARIABLES",
        "NAMES_MAX": "evictd.doctor.checks.engine:NAMES_MAX",
        "OnBus": "evictd.doctor.checks.engine:OnlineWorker",
        "REVIVING": "evictd.doctor.checks.engine:REVIVE_VARIABLES",
        "Twin": "evictd.doctor.probes.processes:EvictdInstance",
        "bus_findings": "evictd.doctor.checks.engine:check_node_name",
        "healer_findings": "evictd.doctor.checks.engine:check_restart_tools",
        "label_findings": "evictd.doctor.checks.engine:check_labels",
        "twin_findings": "evictd.doctor.checks.engine:check_duplicate_instances",
    },
    "cli.checkup.disks": {
        "ELSEWHERE": "evictd.doctor.checks.disks:MOVE_STATE_REMEDY",
        "FREE_BYTES_FEW": "evictd.doctor.checks.disks:FREE_BYTES_MIN",
        "ImageFacts": "evictd.doctor.checks.disks:ImageFacts",
        "MIB": "evictd.doctor.checks.disks:MIB",
        "NETWORK": "evictd.infra.mounts:NETWORK_KINDS",
        "StateFacts": "evictd.doctor.checks.disks:StateFacts",
        "VOLATILE": "evictd.doctor.checks.disks:VOLATILE_FILESYSTEMS",
        "image_findings": "evictd.doctor.checks.disks:check_image_storage",
        "state_findings": "evictd.doctor.checks.disks:check_state_directory",
    },
    "cli.checkup.engine": {
        "EngineFacts": "evictd.doctor.checks.engine:EngineFacts",
        "IMAGES_MANY": "evictd.doctor.checks.engine:IMAGE_WARNING_COUNT",
        "SLOW_SECONDS": "evictd.doctor.checks.engine:SLOW_SECONDS",
        "SocketFacts": "evictd.doctor.checks.engine:SocketFacts",
        "findings": "evictd.doctor.checks.engine:check_engine",
        "is_podman": "evictd.doctor.checks.engine:is_podman",
        "kernel_findings": "evictd.doctor.checks.engine:check_engine_info",
    },
    "cli.checkup.file_systems": {
        "FileSystemFacts": "evictd.doctor.checks.disks:FileSystemFacts",
        "findings": "evictd.doctor.checks.disks:check_filesystems",
    },
    "cli.checkup.findings": {"Finding": "evictd.doctor.checks.findings:Finding"},
    "cli.checkup.kernel": {
        "BOOT_FILES": "evictd.doctor.checks.host:BOOT_FILES",
        "CgroupFacts": "evictd.doctor.checks.host:CgroupFacts",
        "MEMORY_WORDS": "evictd.core.text.host_features:MEMORY_CGROUP_PARAMETERS",
        "PIDS_FEW": "evictd.doctor.checks.host:RECOMMENDED_PID_MAX",
        "Sysctls": "evictd.doctor.checks.host:Sysctls",
        "ThreadBudget": "evictd.doctor.checks.host:CgroupPidLimit",
        "cgroup_findings": "evictd.doctor.checks.host:check_cgroups",
        "sysctl_findings": "evictd.doctor.checks.host:check_sysctls",
    },
    "cli.checkup.killers": {
        "BYTES_PER_MIB": "evictd.doctor.checks.oom:BYTES_PER_MIB",
        "EARLYOOM_PERCENT": "evictd.doctor.checks.oom:EARLYOOM_PERCENT",
        "JUDGES": "evictd.doctor.checks.oom:KILLER_CHECKS",
        "KIB_PER_MIB": "evictd.doctor.checks.oom:KIB_PER_MIB",
        "KUBELET_LINE": "evictd.doctor.checks.oom:KUBELET_THRESHOLD",
        "KUBELET_VALUE": "evictd.doctor.checks.oom:KUBELET_VALUE",
        "Killer": "evictd.doctor.checks.oom:OomKiller",
        "NOHANG_PERCENT": "evictd.doctor.checks.oom:NOHANG_PERCENT",
        "OOMD_PRESSURE_PERCENT": "evictd.doctor.checks.oom:OOMD_PRESSURE_PERCENT",
        "OOMD_PRESSURE_SECONDS": "evictd.doctor.checks.oom:OOMD_PRESSURE_SECONDS",
        "OOMD_USED_PERCENT": "evictd.doctor.checks.oom:OOMD_USED_PERCENT",
        "OurLines": "evictd.doctor.checks.oom:HardThresholds",
        "PSI_MONITOR_PERCENT": "evictd.doctor.checks.oom:PSI_MONITOR_PERCENT",
        "findings": "evictd.doctor.checks.oom:check_oom_killers",
        "settings": "evictd.doctor.checks.oom:parse_settings",
    },
    "cli.checkup.protection": {
        "GuardFacts": "evictd.doctor.checks.oom:ProtectionFacts",
        "Guarded": "evictd.doctor.checks.oom:EssentialProcess",
        "KIB_PER_MIB": "evictd.doctor.checks.oom:KIB_PER_MIB",
        "NAMES_MAX": "evictd.doctor.checks.oom:NAMES_MAX",
        "REMEDIES": "evictd.doctor.checks.oom:REMEDIES",
        "SAFE_SCORE": "evictd.doctor.checks.oom:SAFE_SCORE",
        "findings": "evictd.doctor.checks.oom:check_oom_protection",
    },
    "cli.checkup.rules": {
        "RuleFacts": "evictd.doctor.checks.config:ConfigFacts",
        "SHOWN_MAX": "evictd.doctor.checks.config:SHOWN_MAX",
        "findings": "evictd.doctor.checks.config:check_config",
    },
    "cli.checkup.stalls": {
        "ON": "evictd.core.text.host_features:PSI_PARAMETER",
        "StallFacts": "evictd.doctor.checks.host:PsiFacts",
        "WITHOUT": "evictd.doctor.checks.host:NO_PSI_IMPACT",
        "findings": "evictd.doctor.checks.host:check_psi",
    },
    "cli.checkup.surroundings": {
        "SYSTEM_CONTAINERS": "evictd.doctor.checks.host:SYSTEM_CONTAINERS",
        "SurroundingFacts": "evictd.doctor.checks.host:EnvironmentFacts",
        "findings": "evictd.doctor.checks.host:check_environment",
    },
    "client.mirror": {
        "Change": "evictd.client.cache:Change",
        "Found": "evictd.client.cache:CacheEntry",
        "Mirror": "evictd.client.cache:Cache",
    },
    "collector": {"Collector": "evictd.collector.service:Collector"},
    "collector.service": {"LookAgain": "evictd.collector.service:SampleRequest"},
    "collector.stalls": {"Stalls": "evictd.collector.schedule:PsiTrigger"},
    "controller": {"Controller": "evictd.controller.service:Controller"},
    "core.decision": {
        "Answered": "evictd.eviction_manager.inputs:RequestStatusUpdate",
        "Fallen": "evictd.evictor.inputs:StoppedUpdate",
        "Given": "evictd.evictor.inputs:EvictorInput",
        "Gone": "evictd.evictor.inputs:NodeRemoved",
        "Judged": "evictd.eviction_manager.inputs:PressureUpdate",
        "Ordered": "evictd.eviction_manager.inputs:OrderStatusUpdate",
        "Plan": "evictd._deprecated.plan:Plan",
        "Recalled": "evictd.evictor.inputs:RecoveredState",
        "Retained": "evictd.eviction_manager.inputs:RetainedRequest",
        "Seen": "evictd.eviction_manager.inputs:EvictionUpdate",
        "Wished": "evictd.evictor.inputs:CommandUpdate",
        "decide": "evictd._deprecated.plan:decide",
    },
    "core.decision.failures": {
        "Failure": "evictd.eviction_manager.state.failures:Failure",
        "Victim": "evictd.host.state.victims:Victim",
    },
    "core.decision.growth": {"Writing": "evictd.host.attribution.disk.growth:GrowthTracker"},
    "core.decision.past": {
        "History": "evictd._deprecated.plan:History",
        "Past": "evictd.host.state.records:WorkloadEvictions",
    },
    "core.decision.plan": {
        "Following": "evictd.host.state.victims:FollowerQueue",
        "Instant": "evictd.eviction_manager.state.evictions:Instant",
        "OwnRequest": "evictd.eviction_manager.state.evictions:TrackedRequest",
        "Reclaiming": "evictd.eviction_manager.state.reclaims:PendingReclaim",
        "Step": "evictd.host.state:Step",
    },
    "core.decision.returns": {"Returns": "evictd._deprecated.plan:Returns"},
    "core.duty": {
        "Assigned": "evictd.core.effects:Assigned",
        "Duty": "evictd.responder.builtin.policy.state:StopState",
        "Effect": "evictd.responder.builtin.policy.state:ResponderEffect",
        "Given": "evictd.responder.builtin.policy.state:ResponderInput",
        "Listed": "evictd.responder.builtin.policy.state:LookupResult",
        "Look": "evictd.responder.builtin.policy.state:LookUpWorkload",
        "Neighbours": "evictd.responder.builtin.policy.disruption_budgets:NodeWorkloads",
        "Phase": "evictd.responder.builtin.policy.state:Phase",
        "Rejoin": "evictd.responder.builtin.policy.state:ReattachNetwork",
        "Start": "evictd.responder.builtin.policy.state:Start",
        "StartEnded": "evictd.responder.builtin.policy.state:StartEnded",
        "StartOutcome": "evictd.core.effects:StartOutcome",
        "StartResult": "evictd.core.effects:StartResult",
        "StopEnded": "evictd.responder.builtin.policy.state:StopEnded",
        "StopOutcome": "evictd.core.effects:StopOutcome",
        "StopResult": "evictd.core.effects:StopResult",
        "forbidden": "evictd.responder.builtin.policy.stop_state_machine:check_mode",
        "respond": "evictd.responder.builtin.policy.stop_state_machine:respond",
    },
    "core.duty.outcomes": {
        "StartOutcome": "evictd.core.effects:StartOutcome",
        "StartResult": "evictd.core.effects:StartResult",
        "StopOutcome": "evictd.core.effects:StopOutcome",
        "StopResult": "evictd.core.effects:StopResult",
    },
    "core.duty.response": {"Step": "evictd.responder.builtin.policy.stop_state_machine:Step"},
    "core.effects": {
        "Asked": "evictd.core.effects:BusEffects",
        "Keep": "evictd.core.effects:SaveToHistory",
        "Owned": "evictd.core.effects:OwnedMessage",
    },
    "core.evaluation": {
        "Given": "evictd.eviction_manager.evaluation.state:EvaluatorInput",
        "Gone": "evictd.eviction_manager.evaluation.state:NodeRemoved",
        "Observed": "evictd.eviction_manager.evaluation.state:ObservationUpdate",
        "Recalled": "evictd.eviction_manager.evaluation.state:RecoveredPressure",
        "Reclaimed": "evictd.eviction_manager.evaluation.state:ReclaimUpdate",
        "Watch": "evictd.eviction_manager.evaluation.state:EvaluatorState",
        "evaluate": "evictd.evaluator.step:evaluate",
        "forgotten": "evictd.evaluator.step:forget_node",
        "silent": "evictd.evaluator.step:is_node_expired",
    },
    "core.evaluation.slope": {
        "Sample": "evictd.eviction_manager.evaluation.hard_threshold_forecast:Sample",
        "Trail": "evictd.eviction_manager.evaluation.hard_threshold_forecast:SampleHistory",
    },
    "core.evaluation.watch": {
        "ConditionMemory": "evictd.eviction_manager.evaluation.state:ConditionMemory"
    },
    "core.moments": {"Now": "evictd.core.time:Now"},
    "core.protocol.case": {
        "Case": "evictd.eviction_requests.state:TargetState",
        "Clock": "evictd.eviction_requests.state:ClockState",
        "Finish": "evictd.eviction_requests.state:ChainCompletion",
        "Held": "evictd.eviction_requests.state:ReceivedRequest",
        "Run": "evictd.eviction_requests.state:ChainState",
    },
    "core.protocol.facts": {"TerminalTimes": "evictd.eviction_requests.targets:TerminalTimes"},
    "core.protocol.inputs": {
        "Forgotten": "evictd.eviction_requests.state:NodeExpired",
        "Given": "evictd.eviction_requests.state:ControllerInput",
        "Recalled": "evictd.eviction_requests.state:EvictionsRecovered",
        "Registered": "evictd.eviction_requests.state:RegistrationUpdate",
        "Reported": "evictd.eviction_requests.state:ReportUpdate",
        "Requested": "evictd.eviction_requests.state:RequestUpdate",
        "Sighted": "evictd.eviction_requests.state:PodObserved",
        "Unconfirmed": "evictd.eviction_requests.state:RequestUnconfirmed",
        "Withdrawn": "evictd.eviction_requests.state:RequestDeleted",
    },
    "core.protocol.progression": {
        "Terms": "evictd.eviction_requests.responders:ResponderDeadlines"
    },
    "core.rules": {
        "Budget": "evictd.core.compiled_config:Budget",
        "Candidates": "evictd.core.compiled_config:Candidates",
        "Mode": "evictd.core.compiled_config:Mode",
        "Portion": "evictd.core.compiled_config:Portion",
        "Profile": "evictd.core.compiled_config:Profile",
        "Rules": "evictd.core.compiled_config:Rules",
    },
    "deprecated_members": {"LOOPBACK": "evictd._deprecated.members:LOOPBACK"},
    "evaluator": {"Evaluator": "evictd.evaluator.service:Evaluator"},
    "evictor": {"Evictor": "evictd.evictor.service:Evictor"},
    "responder.author": {
        "Expected": "evictd.responder.api:Expected",
        "Respond": "evictd.responder.api:Respond",
        "Responder": "evictd.responder.api:Responder",
        "Work": "evictd.responder.api:Work",
    },
    "runtimes": {
        "Bereft": "evictd.runtimes.interface:DetachedWorkloads",
        "GoOn": "evictd.runtimes.interface:ShouldContinue",
        "Keeper": "evictd._deprecated.runtime_protocols:Keeper",
        "Lender": "evictd._deprecated.runtime_protocols:Lender",
        "Meter": "evictd.runtimes.interface:UsageReporter",
        "Reclaimer": "evictd._deprecated.runtime_protocols:Reclaimer",
        "Whereabouts": "evictd.runtimes.interface:WorkloadPaths",
        "life_uid": "evictd.runtimes.interface:instance_uid",
    },
    "runtimes.cgroup": {
        "Places": "evictd.runtimes.cgroup.runtime:CgroupPaths",
        "CgroupRuntime": "evictd.runtimes.cgroup.runtime:CgroupRuntime",
    },
    "runtimes.deprecated": {
        "Keeper": "evictd._deprecated.runtime_protocols:Keeper",
        "Lender": "evictd._deprecated.runtime_protocols:Lender",
        "Reclaimer": "evictd._deprecated.runtime_protocols:Reclaimer",
    },
    "runtimes.docker": {"Places": "evictd.runtimes.docker.paths:DockerPaths"},
    "runtimes.docker.figures": {"Figures": "evictd.runtimes.docker.models:ContainerStats"},
    "runtimes.docker.inspection": {
        "CacheRecord": "evictd.runtimes.docker.models:CacheRecord",
        "EngineEvent": "evictd.runtimes.docker.models:EngineEvent",
        "Image": "evictd.runtimes.docker.models:Image",
        "ImageSummary": "evictd.runtimes.docker.models:ImageSummary",
        "Information": "evictd.runtimes.docker.models:EngineInfo",
        "Inspected": "evictd.runtimes.docker.models:ContainerDetails",
        "Pruned": "evictd.runtimes.docker.models:PruneResult",
        "Summary": "evictd.runtimes.docker.models:ContainerSummary",
    },
    "runtimes.docker.rights": {"Sight": "evictd.doctor.probes.engine_api:EngineProbe"},
    "runtimes.interface": {"Whereabouts": "evictd.runtimes.interface:WorkloadPaths"},
    "runtimes.reclaims": {"Reclaims": "evictd.runtimes.settings:ReclaimOptions"},
    "runtimes.systemd": {"Places": "evictd.runtimes.systemd.runtime:SystemdPaths"},
    "runtimes.systemd.manager": {"Judge": "evictd.runtimes.systemd.systemctl_client:StopCheck"},
    "runtimes.systemd.systemctl": {
        "Answer": "evictd.runtimes.systemd.systemctl_client:SystemctlResult"
    },
    "runtimes.systemd.unit": {"Unit": "evictd.runtimes.systemd.units:Unit"},
    "runtimes.systemd.whole": {
        "Whole": "evictd.runtimes.systemd.units:StopSet",
        "Wholes": "evictd.runtimes.systemd.units:StopSets",
    },
    "shell.blocking": {"RunBlocking": "evictd.infra.concurrency:RunBlocking"},
    "shell.broker": {
        "OwnedBroker": "evictd.infra.broker.mosquitto:OwnedBroker",
        "USERS": "evictd.infra.broker.acl:USERS",
        "access_list": "evictd.infra.broker.acl:access_list",
        "new_password": "evictd.infra.broker.acl:new_password",
        "owned_address": "evictd.infra.broker.mosquitto:owned_address",
        "password_file": "evictd.infra.broker.acl:password_file",
    },
    "shell.broker.access": {
        "Asking": "evictd.infra.broker.acl:TopicResponder",
        "Name": "evictd.infra.broker.acl:ClientName",
    },
    "shell.bus": {
        "Bus": "evictd.infra.bus.router:Bus",
        "Delivery": "evictd.infra.bus.router:Delivery",
        "Listener": "evictd.infra.bus.router:Listener",
        "Listing": "evictd.infra.bus.router:RetainedSnapshot",
        "Mirror": "evictd.infra.bus.router:BrokerLink",
        "Router": "evictd.infra.bus.router:Router",
        "attached": "evictd.infra.bus.router:attached",
    },
    "shell.bus.address": {"Address": "evictd.infra.bus.address:Address"},
    "shell.bus.foreign": {
        "Foreign": "evictd.infra.bus.workload_topics:ExternalTopics",
        "Heard": "evictd.infra.bus.workload_topics:TopicSubscription",
    },
    "shell.bus.interface": {
        "Bus": "evictd.infra.bus.router:Bus",
        "Delivery": "evictd.infra.bus.router:Delivery",
        "Listener": "evictd.infra.bus.router:Listener",
        "Listing": "evictd.infra.bus.router:RetainedSnapshot",
    },
    "shell.bus.link_trial": {"Trial": "evictd.doctor.probes.broker_connection:BrokerProbe"},
    "shell.bus.presence": {"Replaced": "evictd.infra.bus.presence:Replaced"},
    "shell.clock": {
        "Clock": "evictd.infra.clock:Clock",
        "LoopClock": "evictd.infra.clock:LoopClock",
    },
    "shell.configuration": {
        "ConfigurationError": "evictd.config.errors:ConfigurationError",
        "KeyPath": "evictd.config.errors:KeyPath",
        "Line": "evictd.views.configuration.effective:ThresholdRow",
        "Loaded": "evictd.config.loader:Loaded",
        "OWNED": "evictd.config.profiles:OWNED",
        "Place": "evictd.config.errors:SourceLocation",
        "Problem": "evictd.config.errors:ConfigProblem",
        "Row": "evictd.views.configuration.effective:SettingRow",
        "SYSTEM_STATE": "evictd.config.profiles:SYSTEM_STATE",
        "bytes_of": "evictd.config.profiles:bytes_of",
        "cautions_here": "evictd.views.configuration.effective:host_warnings",
        "is_owned": "evictd.config.compile:is_owned",
        "lines_here": "evictd.views.configuration.effective:threshold_rows",
        "load": "evictd.config.loader:load",
        "load_text": "evictd.config.loader:load_text",
        "load_tree": "evictd.config.loader:load_tree",
        "owned_port": "evictd.config.compile:owned_port",
        "rows": "evictd.views.configuration.effective:list_settings",
        "rules_for": "evictd.config.compile:rules_for",
        "rules_of": "evictd.config.compile:rules_of",
        "seconds_of": "evictd.config.profiles:seconds_of",
        "served_patterns": "evictd.config.compile:served_patterns",
        "serves": "evictd.config.compile:serves",
        "state_folder": "evictd.config.profiles:default_state_directory",
    },
    "shell.configuration.document": {
        "Items": "evictd.config.parser:Items",
        "Mapping": "evictd.config.parser:Mapping",
        "Node": "evictd.config.parser:Node",
        "Scalar": "evictd.config.parser:Scalar",
    },
    "shell.epoch": {"Epoch": "evictd.infra.revision_counter:Epoch"},
    "shell.inbox": {"Inbox": "evictd.infra.worker.inbox:Inbox"},
    "shell.journal": {
        "Journal": "evictd.infra.journal.interface:Journal",
        "Row": "evictd.infra.journal.interface:Row",
    },
    "shell.supervise": {"Outside": "evictd.infra.worker.context:WorkerContext"},
    "testing.stage": {"Stage": "evictd.testing.harness:ResponderHarness"},
}
"""Old module below `evictd`, then old name, to the current `module:name`."""

_MODULES = {
    f"evictd.{module.rsplit('.', depth)[0]}"
    for module in ALIASES
    for depth in range(module.count(".") + 1)
}
"""The old modules and their parent packages."""


def install() -> None:
    """Register the import hook."""
    sys.meta_path.insert(0, _AliasFinder())


def _resolve(module: str, name: str) -> object:
    aliases = ALIASES.get(module.removeprefix("evictd."), {})
    if name in aliases:
        new_module, new_name = aliases[name].split(":")
        message = f"{module}.{name} has moved to {new_module}.{new_name}"
        if new_module.startswith("evictd._deprecated."):
            message = f"{module}.{name} is deprecated, and evictd no longer uses it"
        warnings.warn(message, DeprecationWarning, stacklevel=2)
        return getattr(import_module(new_module), new_name)
    if f"{module}.{name}" in _MODULES:
        return import_module(f"{module}.{name}")
    raise AttributeError(f"module {module!r} has no attribute {name!r}")


class _AliasLoader(SourceFileLoader):
    """Load a module with its aliases. An empty `path` stands for a module that was removed."""

    def exec_module(self, module: ModuleType) -> None:
        namespace = vars(module)
        namespace["__getattr__"] = partial(_resolve, self.name)
        exported = list(ALIASES.get(self.name.removeprefix("evictd."), ()))
        if self.path:
            super().exec_module(module)
            install_old_names(module)
        elif not exported:
            paths = (name.rpartition(".") for name in sorted(_MODULES))
            exported = [child for parent, _, child in paths if parent == self.name]
        if "__path__" in namespace:  # keeps `from package import *` working
            namespace["__all__"] = [*namespace.get("__all__", ()), *exported]


class _AliasFinder:
    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name not in _MODULES and name.removeprefix("evictd.") not in RENAMED:
            return None
        spec = PathFinder.find_spec(name, path)
        # A removed package may linger as a directory of cached bytecode, which has no origin.
        if spec is None or spec.origin is None:
            return ModuleSpec(name, _AliasLoader(name, ""), is_package=True)
        if isinstance(spec.loader, SourceFileLoader):
            spec.loader = _AliasLoader(name, spec.origin)
        return spec
