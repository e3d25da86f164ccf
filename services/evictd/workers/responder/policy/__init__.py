"""The built-in responder's decisions, without any I/O.

`stop_state_machine` decides when to stop or restart a workload. It works on the types in `state`,
and builds its reports with `progress_reports`. `outages` and `addresses` decide what follows from a
stop or a start, and `orders` validates and answers the evictor's orders.
"""
