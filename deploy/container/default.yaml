# The settings of the single container until /etc/evictd/evictd.yaml exists: evictd observes this
# host and stops nothing on it.

serve: ["demo-*"] # also process test messages published for demo nodes

nodes:
  - match: "demo-*"
    mode: act
    profile: kubelet
    candidates: all
    evictionHard:
      memory.available: 500Mi
    demo: true
