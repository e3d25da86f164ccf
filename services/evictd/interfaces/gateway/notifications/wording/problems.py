"""Word the beginning and the end of an open problem.

The notification of the beginning is the *alarm*, and that of the end is the *all-clear*. The
`past_*` parts are used instead if the problem has ended before its alarm is sent.
"""

from collections.abc import Collection

from evictd.interfaces.gateway.notifications.alarm_rules import RULES, WORKLOAD
from evictd.interfaces.gateway.notifications.notices import TEXT_LENGTH_MAX, Role, Wording
from evictd.interfaces.gateway.notifications.wording import limit_wording
from evictd.interfaces.gateway.notifications.wording.sentences import join_sentences
from evictd.interfaces.problems import Problem
from evictd.interfaces.problems.coverage import COVER_SERVICES, describe_unlisted

DETAIL_LENGTH_MAX = TEXT_LENGTH_MAX * 2 // 3
"""It leaves room for the remedy."""


def describe_alarm(problem: Problem) -> Wording:
    wording = Wording(
        title=problem.message,
        state=join_sentences(problem.detail[:DETAIL_LENGTH_MAX], problem.remedy),
        past_title=f"Ended: {problem.message}",
        past_state="That has ended since.",
        role=Role.REMINDER,
        is_urgent=True,
        is_alarm=True,
    )
    return limit_wording(wording)


def describe_all_clear(problem: Problem, *, is_running: bool) -> Wording:
    """Word the end of a problem.

    `is_running` says whether its workload runs again. If not, the problem has ended because an
    operator has given the workload up.
    """
    topic = RULES[problem.code].topic
    name = problem.subject
    title = topic.resolution.format(name)
    state = f'This ends the alarm "{problem.message}".'
    if topic is WORKLOAD and not is_running:
        title = f"{name} is no longer expected to run"
        state = f"It has been stopped, removed, replaced or forgotten. {state}"
    return limit_wording(Wording(title=title, state=state, past_state=state, role=Role.END))


def describe_unlisted_services(names: Collection[str]) -> Wording:
    effect = "a service without an entry is neither protected nor a candidate for eviction"
    state = join_sentences(effect, COVER_SERVICES)
    return limit_wording(Wording(title=describe_unlisted(names), state=state))
