"""Sum up the scores of each policy in Markdown tables."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from lab.incidents.generator import CAUSES, SYSTEM
from lab.incidents.patterns import HOUR
from lab.incidents.scoring import FirstVictim, Score

OUTCOMES = ("Healthy, with an eviction", "Needless", "Avoidable", "Relieved", "Restored")
HARM = (
    "Healthy stops",
    "Worst incident",
    "As the cause",
    "Worst workload",
    "Hours stopped",
    "Protected losses",
)
HOST_LEAK = "exempt-leak of a host process"

Scores = Mapping[str, Sequence[Score]]
Row = Sequence[str]


def format_tables(scores: Scores) -> str:
    tables = (
        (("Policy", "Cause", *FirstVictim, "Warned"), _list_leaks(scores)),
        (("Policy", "Hosts", "False warnings", "Healthy workload-days"), _list_warnings(scores)),
        (("Policy", "Cause", *OUTCOMES), _list_outcomes(scores)),
        (("Policy", *HARM), _list_harm(scores)),
        (("Policy", "Notifications", "Incidents"), _list_notifications(scores)),
    )
    return "\n\n".join(_format_table(header, rows) for header, rows in tables)


def _format_table(header: Row, rows: Iterable[Row]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *rows))


def _format_share(results: Sequence[bool]) -> str:
    return f"{sum(results)}/{len(results)}" if results else "-"


def _kind_of(score: Score) -> str:
    leaker = score.incident.leaker
    return HOST_LEAK if leaker and leaker.name == SYSTEM else score.incident.cause


def _list_leaks(scores: Scores) -> Iterator[Row]:
    for policy, results in scores.items():
        for kind in (*CAUSES, HOST_LEAK):
            leaks = [score for score in results if _kind_of(score) == kind]
            victims = [score.first_victim for score in leaks if score.first_victim]
            columns = [[victim is column for victim in victims] for column in FirstVictim]
            warned = [score.warned for score in leaks if score.warned is not None]
            if victims:
                yield policy, kind, *map(_format_share, (*columns, warned))


def _list_warnings(scores: Scores) -> Iterator[Row]:
    for hosts, has_leak in (("without a leak", False), ("with a leak", True)):
        results = [
            item for item in scores.get("host", ()) if bool(item.incident.leaker) is has_leak
        ]
        warnings = sum(len(score.false_warnings) for score in results)
        if results:
            yield "host", hosts, str(warnings), f"{sum(item.healthy_days for item in results):.0f}"


def _list_harm(scores: Scores) -> Iterator[Row]:
    for policy, results in scores.items():
        stops = {score.incident.seed: score.healthy_stops.total() for score in results}
        blamed = {
            score.incident.seed: max(score.blamed_stops.values(), default=0) for score in results
        }
        yield (
            policy,
            str(sum(stops.values())),
            _format_worst(stops),
            str(sum(score.blamed_stops.total() for score in results)),
            _format_worst(blamed),
            f"{sum(score.healthy_stopped_seconds for score in results) / HOUR:.0f}",
            str(sum(score.has_protected_loss for score in results)),
        )


def _format_worst(counts: Mapping[int, int]) -> str:
    """Format the highest count with its seed."""
    seed, count = max(counts.items(), key=lambda item: item[1], default=(0, 0))
    return f"{count} (seed {seed})" if count else "-"


def _list_notifications(scores: Scores) -> Iterator[Row]:
    counts = Counter(score.notifications for score in scores.get("host", ()))
    return (("host", str(number), str(counts[number])) for number in sorted(counts))


def _list_outcomes(scores: Scores) -> Iterator[Row]:
    for policy, everything in scores.items():
        for cause in (*CAUSES, "all"):
            results = [score for score in everything if cause in (score.incident.cause, "all")]
            columns = (
                [bool(score.victims) for score in results if score.healthy],
                [bool(score.needless) for score in results],
                [bool(score.avoidable) for score in results],
                [not score.exhausted for score in results if score.relievable],
                [name not in score.unrestored for score in results for name in score.restorable],
            )
            if results:
                yield policy, cause, *map(_format_share, columns)
