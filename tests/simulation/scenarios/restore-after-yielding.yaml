title: A workload that yielded is restored as soon as the cause has exited
configuration:
  mode: act
  evictionHard: {memory.available: 400Mi}
  workloads:
    batch: {priority: low}
    import: {protect: true}
capacities: {memory.available: 8Gi}
pods:
  - {name: batch, uses: 1Gi}
  - {name: import, uses: 100Mi}
steps:
  - signals: {memory.available: 2Gi}
  - {after: 10m}
  - {after: 10, signals: {memory.available: 1.2Gi}, pods: [{name: import, uses: 900Mi}]}
  - {after: 10, signals: {memory.available: 350Mi}, pods: [{name: import, uses: 1800Mi}]}
  - {after: 10, signals: {memory.available: 1374Mi}}
  - {after: 10, signals: {memory.available: 3174Mi}, gone: [import]}
  - {after: 10}
