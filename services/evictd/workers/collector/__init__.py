"""The collector measures the host and its workloads, and publishes each sample as an Observation.

1. `schedule` decides when a sample is due, and `pacing` limits their rate. Between samples,
   `memory_watcher` and `level_watcher` poll only memory, so that a sudden drop starts one early.
2. `sampler` combines `host_signals`, `workload_usage` and `storage`, which read `sources`, with the
   workloads of `listings`. Each source has a `background_reader`, so a slow one delays no sample.
3. `observation` builds the message, and `service` publishes it.

A *signal* is one measure of the host, such as `memory.available`. A *listing* is a runtime's list
of workloads; a workload that is missing from an *incomplete* one may still run. A *scan* is work
that is too slow for a sample, and runs beside it: `disk_usage`, `inventory`, `host_processes` and
`workload_processes`. `oom_kills` reports what the kernel has killed. `scans` connects these to
the service, except `disk_usage`, which `storage` runs.

Read `sampler` first, then `service`. On a Kubernetes node, `kubelet_collector` takes the samples.
"""
