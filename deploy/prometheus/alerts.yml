# Prometheus alerting rules for evictd. They expect the scrape job to be named `evictd`, and they
# ignore demo nodes.
groups:
  - name: evictd
    rules:
      - alert: EvictdGatewayDown
        expr: up{job="evictd"} == 0 or evictd_broker_connected == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The gateway at {{ $labels.instance }} is down or cannot reach its broker.

      - alert: EvictdNodeUnknown
        expr: evictd_node_status{status="Unknown"} == 1 unless on (node) evictd_node_info{demo="true"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} is silent or disconnected, so it may be unprotected."

      - alert: EvictdWorkerDown
        expr: evictd_worker_up == 0 unless on (node) evictd_node_status{status="Unknown"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.worker }} on {{ $labels.node }} is not running. Run `evictd doctor` there.

      # At the center, such a node is Unknown, which has its own alert.
      - alert: EvictdBridgeDown
        expr: evictd_bridge_connected == 0 unless on (node, instance) evictd_node_status{status="Unknown"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} cannot reach its central broker. Run `evictd doctor` there."

      # The three codes that are left out have the alerts above.
      - alert: EvictdUrgentProblem
        expr: evictd_problem{severity="urgent", code!~"NodeUnknown|WorkerOffline|BridgeDown"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.code }}: {{ $labels.subject }} on {{ $labels.node }}. `evictd status` has the remedy."

      # A condition stays set for 5 minutes after its signals recover.
      - alert: EvictdNodeUnderPressure
        expr: evictd_condition_active == 1 unless on (node) evictd_node_info{demo="true"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} has had {{ $labels.condition }} for 10 minutes."

      - alert: EvictdPressureNotRelieved
        expr: max by (node, signal) (evictd_threshold_met{kind="hard"}) == 1 unless on (node) evictd_node_info{demo="true"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.signal }} on {{ $labels.node }} stays below its hard threshold. Run `evictd status`."

      - alert: EvictdWorkloadEvicted
        expr: increase(evictd_evictions_total{outcome="evicted", cause="pressure"}[15m]) > 0 unless on (node) evictd_node_info{demo="true"}
        labels: {severity: warning}
        annotations:
          summary: A workload on {{ $labels.node }} was evicted under resource pressure. Run `evictd history`.

      - alert: EvictdLeakSuspected
        expr: evictd_leak_exhaustion_timestamp_seconds unless on (node) evictd_node_info{demo="true"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.workload }} on {{ $labels.node }} keeps growing. Run `evictd status`."

      - alert: EvictdKernelOOMKill
        expr: increase(evictd_oom_kills_total[15m]) > 0 unless on (node) evictd_node_info{demo="true"}
        labels: {severity: warning}
        annotations:
          summary: The kernel OOM killer acted on {{ $labels.node }}. Run `evictd report`.

      - alert: EvictdWorkloadNotRestored
        expr: evictd_workloads{state="stopped"} > 0 unless on (node) evictd_node_info{demo="true"}
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.node }} has had stopped workloads for an hour. Run `evictd status`."
