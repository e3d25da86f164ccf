title: A spike above restartAbove is tolerated, and a leak toward the limit is restarted
configuration:
  mode: act
  workloads:
    app: {restartAbove: 80%}
capacities: {memory.available: 8Gi}
pods:
  - {name: app, uses: 100Mi, limits: {memory: 400Mi}}
steps:
  - signals: {memory.available: 6Gi}
  - {after: 10, pods: [{name: app, uses: 350Mi}], note: a spike}
  - {after: 20}
  - {after: 1, pods: [{name: app, uses: 300Mi}]}
  - {after: 1, pods: [{name: app, uses: 325Mi}], note: a leak of 25Mi/s}
  - {after: 1, pods: [{name: app, uses: 350Mi}]}
  - {after: 1, pods: [{name: app, uses: 100Mi}]}
