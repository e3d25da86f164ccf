# Run with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
tests:
  - name: each alert fires for a real node
    interval: 1m
    input_series:
      - {series: 'up{job="evictd", instance="a"}', values: 0x70}
      - {series: 'evictd_node_status{node="a", status="Unknown"}', values: 1x70}
      - {series: 'evictd_worker_up{node="a", worker="responder"}', values: 0x70}
      - {series: 'evictd_worker_up{node="b", worker="responder"}', values: 0x70}
      - {series: 'evictd_bridge_connected{node="a"}', values: 0x70}
      - {series: 'evictd_bridge_connected{node="b"}', values: 0x70}
      - {series: 'evictd_condition_active{node="b", condition="DiskPressure"}', values: 1x70}
      - {series: 'evictd_threshold_met{node="b", signal="nodefs.available", kind="hard"}', values: 1x70}
      - {series: 'evictd_evictions_total{node="b", outcome="evicted", cause="pressure"}', values: 0x60 1x10}
      - {series: 'evictd_oom_kills_total{node="b"}', values: 0x60 1x10}
      - {series: 'evictd_leak_exhaustion_timestamp_seconds{node="b", workload="shop/web"}', values: 20000x70}
      - {series: 'evictd_workloads{node="b", state="stopped"}', values: 1x70}
      - {series: 'evictd_problem{node="a", code="NodeUnknown", severity="urgent"}', values: 1x70}
      - {series: 'evictd_problem{node="b", code="StartFailed", severity="urgent"}', values: 1x70}
      - {series: 'evictd_problem{node="b", code="Growth", severity="routine"}', values: 1x70}
    promql_expr_test:
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="EvictdUrgentProblem", node="b"}', value: 1}
          - {labels: '{alertname="EvictdGatewayDown"}', value: 1}
          - {labels: '{alertname="EvictdNodeUnknown", node="a"}', value: 1}
          - {labels: '{alertname="EvictdWorkerDown", node="b"}', value: 1}
          - {labels: '{alertname="EvictdBridgeDown", node="b"}', value: 1}
          - {labels: '{alertname="EvictdNodeUnderPressure", node="b"}', value: 1}
          - {labels: '{alertname="EvictdPressureNotRelieved", node="b"}', value: 1}
          - {labels: '{alertname="EvictdWorkloadEvicted", node="b"}', value: 1}
          - {labels: '{alertname="EvictdLeakSuspected", node="b"}', value: 1}
          - {labels: '{alertname="EvictdKernelOOMKill", node="b"}', value: 1}
          - {labels: '{alertname="EvictdWorkloadNotRestored", node="b"}', value: 1}

  - name: demo nodes, requested evictions and brief pressure fire nothing
    interval: 1m
    input_series:
      - {series: 'evictd_node_info{node="demo-1", demo="true"}', values: 1x20}
      - {series: 'evictd_node_status{node="demo-1", status="Unknown"}', values: 1x20}
      - {series: 'evictd_condition_active{node="demo-1", condition="MemoryPressure"}', values: 1x20}
      - {series: 'evictd_evictions_total{node="demo-1", outcome="evicted", cause="pressure"}', values: 0+1x20}
      - {series: 'evictd_evictions_total{node="b", outcome="evicted", cause="request"}', values: 0+1x20}
      - {series: 'evictd_condition_active{node="b", condition="MemoryPressure"}', values: 1x6 0x14}
      - {series: 'evictd_threshold_met{node="b", signal="memory.available", kind="hard"}', values: 1 0x19}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[20m])
        eval_time: 20m
        exp_samples: []
