"""Put the mode in effect into words. The kubelet has no modes, and always acts."""

from evictd.core.compiled_config import Rules
from evictd.rules.eviction_manager.state import ManagerState
from evictd_schemas.values.decision import Mode

ACT_WITHOUT_CANDIDATES = "act, but no workload is an eviction candidate"
NO_CANDIDATES_HINT = (
    f"mode is {ACT_WITHOUT_CANDIDATES}, so none is evicted: list workloads with "
    "`evictd init --update`"
)


def describe_mode(rules: Rules) -> str:
    """Name the configured mode, and the reason if it does not apply."""
    return f"mode is {ACT_WITHOUT_CANDIDATES if rules.lacks_candidates else rules.mode}"


def describe_mode_fallback(rules: Rules, state: ManagerState) -> str:
    """Explain why a node configured to `act` is only observed; empty if it is not."""
    if state.last_pass.is_configured_to_act and rules.mode is Mode.OBSERVE:
        return f"; {NO_CANDIDATES_HINT}"
    return ""
