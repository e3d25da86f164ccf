title: Partial stalls cause an eviction only when memory is exhausted and they exceed 40%
configuration: {mode: act, candidates: all}
intervalSeconds: 10
capacities: {memory.available: 16Gi, swap.available: 16Gi}
pods:
  - {name: app, uses: {memory: 8Gi}}
steps:
  - signals: {memory.available: 4Gi, swap.available: 12Gi, psi.memory.full.avg10: 93, psi.memory.some.avg10: 93}
  - {after: 10, signals: {memory.available: 600Mi, psi.memory.some.avg10: 30}}
  - {after: 10, signals: {memory.available: 100Mi, psi.memory.some.avg10: 70}}
  - {after: 10, signals: {psi.memory.some.avg10: 30}}
