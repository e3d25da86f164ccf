"""What every worker runs on: its loop, inbox, journal, publisher, decoder and supervisor.

`supervisor` starts the workers of a process, and gives each a `context`. A worker's `decoder`
validates the messages from the bus, and its `inbox` queues them as inputs. `loop` passes each input
to a pure step function, commits the new state to the `journal`, and has the `publisher` perform the
step's effects. `health` reports whether the workers respond.
"""
