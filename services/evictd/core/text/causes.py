"""Put the cause of memory or PID pressure into words, for requests, events and commands.

A *cause* is a workload whose growth explains the pressure. A *shortfall* is what the node lacks,
and *candidates* are the workloads that may be evicted.
"""

from datetime import datetime

from evictd.core.signals.names import PID_AVAILABLE, STALL_SIGNALS
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.formatting import format_period
from evictd.core.workloads.names import qualified_name
from evictd_schemas import Cause, Shortfall, SuspectedLeak

OUTSIDE_NAME = "usage outside all workloads"


def describe_cause(signal: str, cause: Cause | SuspectedLeak) -> str:
    """Describe growth with its amounts: "shop/web grew from 84Mi to 790Mi in 40 s"."""
    name = OUTSIDE_NAME if cause.pod is None else qualified_name(cause.pod)
    before = format_rounded(signal, cause.before) if cause.before else "0"
    usage = format_amount(signal, cause.usage)
    text = f"{name} grew from {before} to {usage} in {format_period(cause.seconds)}"
    if isinstance(cause, Cause) and cause.replicas:
        total = format_amount(signal, cause.service_growth)
        text += f" (one of {cause.replicas} replicas that gained {total} together)"
    return text


def describe_leak(leak: SuspectedLeak, now: datetime) -> str:
    """Describe a suspected leak, and when it is expected to exhaust the host or its own limit."""
    end = f"exhaust the host's {'PIDs' if leak.signal == PID_AVAILABLE else 'memory'}"
    if leak.limit is not None:
        end = f"reach its limit of {format_amount(leak.signal, leak.limit)}"
    seconds = (leak.expected_time - now).total_seconds()
    when = f"in about {format_period(seconds)}" if seconds >= 60 else "at any time"
    return f"{describe_cause(leak.signal, leak)}, and at that rate will {end} {when}"


def describe_shortfall(signal: str, shortfall: Shortfall) -> str:
    """Describe how much memory or how many PIDs the node lacks, and what evictable pods use."""
    about = "about " if signal in STALL_SIGNALS else ""
    text = f"the deficit is {about}{format_amount(signal, shortfall.deficit)}"
    if shortfall.growth_per_second >= 1:
        text += f" and grows by {format_amount(signal, shortfall.growth_per_second)}/s"
    return f"{text}, candidates hold {format_amount(signal, shortfall.evictable)}"


def format_amount(signal: str, amount: float | None) -> str:
    """Format an amount of memory or PIDs with its unit."""
    if amount is None:
        return "an unknown amount"
    return format_rounded(signal, amount) + (" PIDs" if signal == PID_AVAILABLE else "")
