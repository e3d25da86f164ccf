mode: act

responders:
  - name: example.com/start-replacement
    command: [python3, /etc/evictd/start_replacement.py]
    namespaces: [evictd-web]
    selector: {matchLabels: {com.example.service: web}}
    timeoutSeconds: 60

# A responder cannot veto a stop. This budget blocks it while there is no healthy replacement.
budgets:
  - name: web
    namespace: evictd-web
    selector: {matchLabels: {com.example.service: web}}
    minAvailable: 1

workloads:
  # The stopped container is the next replacement, so evictd must not restore it.
  evictd-web/blue: {restore: manual}
  evictd-web/green: {restore: manual}

  # Everything from here on confines the example to its own containers. Leave it out on a real host.
  # evictd warns that it has no thresholds, which is intended.
  "*": {protect: true, restartAbove: 0%, evictProcesses: false} # overrides their labels
evictionHard: {}
evictionSoft: {}
lastResort: none
reclaim:
  danglingImages: {enabled: false}
  buildCache: {enabled: false}
