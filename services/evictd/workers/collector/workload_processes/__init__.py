"""Find the runaway process inside a workload, for `evictProcesses`.

With that setting, evictd ends one leaking worker instead of its whole workload. `scanner` decides
when to read a workload's processes, and `tracker` does so. `growth` finds the one that has grown,
`roles` decides whether it may be ended, and `slots` checks that its service has replaced it.
"""
