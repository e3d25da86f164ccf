title: Without evictionMaxPodGracePeriod, a soft eviction gives 1 s, as the kubelet does
configuration:
  profile: kubelet
  mode: act
  candidates: all
  evictionSoft: {memory.available: 1Gi}
  evictionSoftGracePeriod: {memory.available: 10s}
  enforceNodeAllocatable: []
capacities: {memory.available: 4Gi}
pods:
  - {name: web, uses: 500Mi, stopSeconds: 20}
steps:
  - {at: 0, signals: {memory.available: 800Mi}}
  - {at: 10, signals: {memory.available: 800Mi}}
