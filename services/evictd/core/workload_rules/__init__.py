"""What evictd concludes about the workloads of a host, which the kubelet has no rules for.

Several workers apply these rules, so they are not part of `rules.host`.

- `classification` decides what pressure may do to a workload. For one without settings, it asks
  `roles`, which weighs the evidence of `known_servers` and `programs`.
- `processes` and `restart_level` interpret `evictProcesses` and `restartAbove`.
- `restore_waits`, `addresses` and `address_conflicts` find reasons not to start a stopped workload,
  and `outages` describes one that should run.
"""
