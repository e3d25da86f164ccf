mode: act

responders:
  - name: example.com/finish-job
    webhook: http://worker:8000/
    timeoutSeconds: 600 # longer than any job, because the worker is then stopped regardless

workloads:
  evictd-queue/worker:
    responders: [{name: example.com/finish-job, priority: 10000}]

  # Everything from here on confines the example to its own containers. Leave it out on a real host.
  # evictd warns that it has no thresholds, which is intended.
  "*": {protect: true, restartAbove: 0%, evictProcesses: false} # overrides their labels
evictionHard: {}
evictionSoft: {}
lastResort: none
reclaim:
  danglingImages: {enabled: false}
  buildCache: {enabled: false}
