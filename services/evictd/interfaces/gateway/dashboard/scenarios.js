// The scenarios of docs/walkthrough.md. Each step has a label and an example of gateway/demo.py.
//
// A step runs once, unless it `repeats`. It waits for the previous step, or for its `responder` to be active.

const REQUEST = ["Request eviction", "request"];
const HEARTBEAT = ["Send heartbeat", "heartbeat", { responder: "example.com/drain", repeats: true }];
const FINISH_FIRST = ["Finish first responder", "complete", { responder: "example.com/drain" }];
const FINISH_SECOND = ["Finish second responder", "complete", { responder: "example.com/backup" }];

const NODE_PRESSURE = {
  "Hard threshold": {
    description: "With 400Mi left, below the threshold of 500Mi, a pod is evicted at once.",
    steps: [["Report low memory", "memory-pressure"]],
  },
  "Soft threshold that recovers": {
    description: "700Mi is below the soft threshold of 800Mi. Report the recovery within 8 s, and nothing is evicted.",
    steps: [["Report 700Mi", "memory-soft-pressure"], ["Report recovery", "memory-plentiful"]],
  },
  "Soft threshold that lasts": {
    description: "700Mi is below the soft threshold of 800Mi. A pod is evicted after the grace period of 8 s.",
    steps: [["Report 700Mi", "memory-soft-pressure"]],
  },
  "Minimum reclaim": {
    description: "Once the disk is below its threshold of 10Gi, evictions continue until 15Gi are free.",
    steps: [["Report 8Gi", "minimum-reclaim"], ["Report 13Gi", "minimum-reclaim-missed"], ["Report 16Gi", "minimum-reclaim-reached"]],
  },
  "Transition period": {
    description: "Report the recovery at once. The condition stays set until 10 s after the low reading.",
    steps: [["Report low memory", "memory-pressure"], ["Report recovery", "memory-recovered"]],
  },
  Ranking: {
    description: "Pods above their request go first, by priority and then by excess. Each pass evicts one, so repeat the second step.",
    steps: [["Report five pods", "ranking"], ["Report low memory again", "memory-low", { repeats: true }]],
  },
  "Reclaim that is enough": {
    description: "5Gi are free, and deleting unused images and containers frees 20Gi. No pod is evicted.",
    steps: [["Report a low disk", "reclaim-enough"]],
  },
  "Reclaim that is not enough": {
    description: "5Gi are free, and deleting unused images and containers frees only 2Gi. A pod is evicted.",
    steps: [["Report a low disk", "reclaim-not-enough"]],
  },
  "Separate image file system": {
    description: "A low imagefs evicts the pod with the largest layer, and a low nodefs the one with the most logs.",
    steps: [["Report low imagefs", "separate-imagefs-low"], ["Report low nodefs", "separate-nodefs-low"]],
  },
  Admission: {
    description: "Memory pressure refuses a BestEffort job. A job with a request is admitted as soon as it fits.",
    steps: [
      ["Report low memory", "memory-pressure"],
      ["Admit a BestEffort job", "admit"],
      ["Repeat the low reading", "memory-low"],
      ["Report recovery", "memory-plentiful"],
      ["Admit a job of 256Mi", "admit-with-request"],
    ],
  },
};

const EVICTION_REQUESTS = {
  "Default responder": {
    description: "A pod without responders is stopped by the built-in one.",
    steps: [["Start workload", "workload"], REQUEST],
  },
  "Two requesters": {
    description: "Two requests share one Eviction, which is canceled only when both are withdrawn.",
    steps: [
      ["Start workload", "workload-with-responders"],
      REQUEST,
      ["Add second request", "second-request"],
      ["Withdraw first request", "request-withdrawn"],
      ["Withdraw second request", "second-request-withdrawn"],
    ],
  },
  "Hand-over on completion": {
    description: "Finish each of the pod's two responders. The built-in one comes last.",
    steps: [["Start workload", "workload-with-responders"], REQUEST, FINISH_FIRST, FINISH_SECOND],
  },
  Heartbeats: {
    description: "The first responder stays active as long as its heartbeats are less than 8 s apart.",
    steps: [["Start workload", "workload-with-deadline"], REQUEST, HEARTBEAT, FINISH_FIRST, FINISH_SECOND],
  },
  "Hand-over on a missed heartbeat": {
    description: "Send one heartbeat, and wait. After 8 s, the second responder takes over.",
    steps: [["Start workload", "workload-with-deadline"], REQUEST, HEARTBEAT, FINISH_SECOND],
  },
  "Garbage collection": {
    description: "An Eviction is deleted a minute after its last request. List the Evictions before and after that.",
    steps: [["Start workload", "workload"], REQUEST, ["Delete request", "delete-request"], ["List Evictions", "list-evictions", { repeats: true }]],
  },
};

export const GROUPS = { "Node pressure": NODE_PRESSURE, "Eviction requests": EVICTION_REQUESTS };
export const SCENARIOS = { ...NODE_PRESSURE, ...EVICTION_REQUESTS };
