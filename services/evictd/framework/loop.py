"""Run the main loop that the workers share.

`run_steps` takes inputs from the inbox, applies a pure step function, commits the result to the
journal and then performs the effects.

The type parameters are the worker's state `S`, its input `G` and its effect `E`. An effect is an
action that a step asks for, such as publishing a message.
"""

from collections.abc import Awaitable, Callable, Sequence

from evictd.core.effects import Emit, Tick
from evictd.core.time import Now
from evictd.framework.context import WorkerContext
from evictd.framework.journal.interface import Row
from evictd.framework.publisher import IS_REPLAYING

type Step[S, G, E] = Callable[[str, S, G | Tick, Now], tuple[S, Sequence[E]]]
"""A pure state transition from `(key, state, input, now)` to `(state, effects)`."""


async def run_steps[S, G, E](
    step: Step[S, G, E],
    start: S,
    context: WorkerContext[S, G, E],
    perform: Callable[[str, E], Awaitable[None]],
    states: dict[str, S] | None = None,
    *,
    needs_commit: Callable[[Row[S, E]], bool] = lambda _row: True,
    saved_rows: Sequence[Row[S, E]] | None = None,
) -> None:
    """Apply `step` to each input, save the new state and perform the effects.

    First restores the saved state and replays its pending actions. Returns when the inbox is
    closed.

    Each key (a node, a target UID or an Eviction) has its own state, which begins as `start` and is
    dropped when it equals `start` again. Pass `states` to read the current states from outside the
    loop. `needs_commit` may exempt steps that have no visible effect and recur after a restart.
    `saved_rows` replaces the journal's rows, for a worker that first checks them.
    """
    states = {} if states is None else states
    for row in await context.journal.rows() if saved_rows is None else saved_rows:
        if row.state is not None:
            states[row.key] = row.state
        for effect in row.effects:  # A crash may have prevented these from running.
            token = IS_REPLAYING.set(isinstance(effect, Emit))
            await perform(row.key, effect)
            IS_REPLAYING.reset(token)
    async for batch in context.inbox:
        effects_by_key = _apply_batch(step, start, context.clock.now(), states, batch)
        rows = [
            Row(key=key, state=states.get(key), effects=effects)
            for key, effects in effects_by_key.items()
        ]
        if any(map(needs_commit, rows)):
            await context.journal.commit(rows)  # Commit before the effects become visible.
        for key, effects in effects_by_key.items():
            for effect in effects:
                await perform(key, effect)


def _apply_batch[S, G, E](
    step: Step[S, G, E],
    start: S,
    now: Now,
    states: dict[str, S],
    batch: Sequence[tuple[str, G | Tick]],
) -> dict[str, list[E]]:
    effects_by_key: dict[str, list[E]] = {}
    for key, item in batch:
        state, effects = step(key, states.get(key, start), item, now)
        if state == start:
            states.pop(key, None)
        else:
            states[key] = state
        effects_by_key.setdefault(key, []).extend(effects)
    return effects_by_key
