# Build the manual with `mkdocs build --strict`, or preview it with `mkdocs serve`.
site_name: evictd
theme:
  name: readthedocs
  highlightjs: false  # it would be loaded from a CDN

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# Keep this in the order of docs/index.md.
nav:
  - Overview: index.md
  - Operating a host:
      - Protect your first host: first-host.md
      - Choosing the victim: relief.md
      - Restores: restore.md
      - Proxies and addresses: proxies.md
      - Disk pressure: disk.md
      - Monitoring: monitoring.md
      - Troubleshooting: troubleshooting.md
  - Deployments:
      - Installation: installation.md
      - The single container: single-container.md
      - The Compose stack: compose.md
      - Kubernetes: kubernetes.md
      - Helm and kubectl: kubectl.md
      - Fleets: fleet.md
      - Limits: limits.md
  - Guides:
      - Walkthrough: walkthrough.md
      - Dashboard: dashboard.md
      - Hosts that build and deploy: build-and-deploy.md
      - Ending one process: processes.md
      - Restarting a leaker: restart-above.md
      - Image cleanup: image-cleanup.md
      - Responders: responders.md
      - Writing a responder: writing-responders.md
      - Disruption budgets: budgets.md
      - Holds: holds.md
      - Stopping and restarting on request: requests.md
      - Draining a node: drain.md
      - Admission: admission.md
      - Simulation and replay: simulate.md
  - Concepts:
      - Signals and thresholds: eviction-rules.md
      - Last resort: last-resort.md
      - Replicas: replicas.md
      - Data disks: data-disks.md
      - Disk usage: disk-usage.md
      - Runtimes: runtimes.md
      - Profiles: profiles.md
  - Reference:
      - Configuration: configuration.md
      - Commands: commands.md
      - Operations: operations.md
      - Gateway: gateway.md
      - Metrics and entities: metrics.md
      - Protocol: protocol.md
      - Python API: python-api.md
      - Brokers: brokers.md
      - Kubelet files: kubelet-files.md
      - Glossary: glossary.md
  - Benchmarks:
      - Downtime: downtime.md
      - Thrashing benchmark: thrashing-benchmark.md
      - Real programs: real-programs.md
      - Performance: performance.md
      - Incident benchmark: incident-benchmark.md
  - Development:
      - Architecture: architecture.md
      - Attribution: attribution.md
      - Testing: testing.md
      - Releasing: releasing.md
