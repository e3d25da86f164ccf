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
  - Start:
      - Installation: installation.md
      - Walkthrough: walkthrough.md
      - Limits: limits.md
      - Troubleshooting: troubleshooting.md
  - Guides:
      - One container: single-container.md
      - Docker Compose: compose.md
      - Hosts that build and deploy: build-and-deploy.md
      - Restarting a leaker: restart-above.md
      - Dashboard: dashboard.md
      - Monitoring: monitoring.md
      - Responders: responders.md
      - Holds: holds.md
      - Draining a node: drain.md
      - Admission: admission.md
      - Image cleanup: image-cleanup.md
      - Kubernetes: kubernetes.md
      - Helm and kubectl: kubectl.md
      - Fleets: fleet.md
      - Simulation and replay: simulate.md
  - Concepts:
      - Signals and thresholds: eviction-rules.md
      - Choosing the victim: relief.md
      - Replicas: replicas.md
      - Last resort: last-resort.md
      - Disk pressure: disk.md
      - Disk usage: disk-usage.md
      - Restores: restore.md
      - Runtimes: runtimes.md
      - Profiles: profiles.md
  - Reference:
      - Configuration: configuration.md
      - Commands: commands.md
      - Operations: operations.md
      - Gateway: gateway.md
      - Protocol: protocol.md
      - Python API: python-api.md
      - Brokers: brokers.md
      - Kubelet files: kubelet-files.md
      - Downtime: downtime.md
      - Thrashing benchmark: thrashing-benchmark.md
      - Real programs: real-programs.md
      - Performance: performance.md
      - Glossary: glossary.md
  - Development:
      - Architecture: architecture.md
      - Attribution: attribution.md
      - Testing: testing.md
      - Reliability: reliability.md
      - Incident benchmark: incident-benchmark.md
      - Releasing: releasing.md
