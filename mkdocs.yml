# Build the manual with `mkdocs build --strict`, or preview it with `mkdocs serve`.
site_name: evictd
theme:
  name: readthedocs
  highlightjs: false  # it would be loaded from a CDN
extra_javascript:
  - diagrams.js
extra_css:
  - tables.css

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# Keep this in the order of docs/index.md. Released files and messages cite the paths of pages,
# so a page keeps its path when it moves to another section.
nav:
  - Overview: index.md
  - Getting started:
      - Quick start: getting-started/quick-start.md
      - How eviction works: getting-started/how-eviction-works.md
      - Protect your first host: operating/protect-your-first-host.md
      - Eviction requests: getting-started/eviction-requests.md
      - Common configurations: getting-started/common-configurations.md
      - Troubleshooting: operating/troubleshooting.md
  - Guides:
      - Walkthrough: walkthrough.md
      - Monitoring: operating/monitoring.md
      - Dashboard: guides/dashboard.md
      - Proxies and addresses: operating/proxies-and-addresses.md
      - Hosts that build and deploy: guides/hosts-that-build-and-deploy.md
      - Ending one process: guides/ending-one-process.md
      - Restarting a leaker: guides/restarting-a-leaker.md
      - Image cleanup: guides/image-cleanup.md
      - Responders: guides/responders.md
      - Writing a responder: guides/writing-a-responder.md
      - Replacing a worker: guides/replacing-a-worker.md
      - Disruption budgets: guides/disruption-budgets.md
      - Holds: guides/holds.md
      - Stopping and restarting on request: guides/stopping-and-restarting-on-request.md
      - Draining a node: guides/draining-a-node.md
      - Admission: guides/admission.md
      - Simulation and replay: guides/simulation-and-replay.md
  - Deployment guides:
      - Installation: deployments/installation.md
      - The single container: deployments/the-single-container.md
      - The Compose stack: deployments/the-compose-stack.md
      - The systemd service: deployments/the-systemd-service.md
      - Kubernetes: deployments/kubernetes.md
      - Helm and kubectl: deployments/helm-and-kubectl.md
      - Native responders: deployments/native-responders.md
      - Fleets: deployments/fleets.md
      - Installation problems: deployments/installation-problems.md
  - Reference for eviction rules:
      - Limits: deployments/limits.md
      - Signals and thresholds: concepts/signals-and-thresholds.md
      - Workloads: operating/workloads.md
      - Choosing the victim: operating/choosing-the-victim.md
      - Last resort: concepts/last-resort.md
      - Restores: operating/restores.md
      - Disk pressure: operating/disk-pressure.md
      - Runtimes: concepts/runtimes.md
      - Kubelet compatibility: concepts/kubelet-compatibility.md
  - Reference for interfaces:
      - Configuration: configuration.md
      - Commands: reference/commands.md
      - Command conventions: reference/command-conventions.md
      - Open problems: operating/open-problems.md
      - Notification delivery: reference/notification-delivery.md
      - Operations: reference/operations.md
      - Gateway: reference/gateway.md
      - Metrics and entities: reference/metrics-and-entities.md
      - MQTT protocol: reference/mqtt-protocol.md
      - Events: reference/events.md
      - Python API: reference/python-api.md
      - Brokers: reference/brokers.md
      - Glossary: reference/glossary.md
      - Changelog archive: reference/changelog-archive.md
  - Benchmarks:
      - Downtime: benchmarks/downtime.md
      - Performance: benchmarks/performance.md
  - Development:
      - Architecture: development/architecture.md
      - From sample to restore: development/from-sample-to-restore.md
      - Testing: development/testing.md
      - Releasing: development/releasing.md
