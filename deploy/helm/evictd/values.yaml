image:
  # Build the repository's Dockerfile, and push the image to a registry that the nodes can reach.
  repository: evictd
  tag: local
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The contents of evictd.yaml. The chart sets `node`, `broker` and `sources.runtimes.kubernetes`.
config:
  mode: observe # `act` evicts pods, and grants the permission to do so

# In mode `act`, taints a node during pressure, so that evicted pods are replaced elsewhere.
# Grants `patch` on all nodes.
taint: false
# Where the Cluster Autoscaler's flags cannot be set, use
# status-taint.cluster-autoscaler.kubernetes.io/evictd, which it does not expect on new nodes.
taintKey: evictd.io/pressure

# Lets `exec` responders run. Grants pods/exec, which permits any command in any pod of the cluster.
allowExec: false

# In mode `act`, runs the configured responders for Kubernetes' own Evictions (1.38, alpha) of the
# pods that declare them. Grants a right with which evictd can complete any responder of any pod.
nativeResponders: false

# The name of a Secret whose key `token` is the token of the dashboard, the API and the metrics.
# If empty, each pod generates its own.
tokenSecret: ""

kubelet:
  # For IPv6, use "https://[$(HOST_IP)]:10250". If empty, the kubelet is read through the API
  # server, which needs the much broader permission nodes/proxy.
  url: https://$(HOST_IP):10250
  # The PEM bundle of the CA that issued the kubelets' certificates. Default: the cluster's CA.
  # It cannot verify self-signed certificates, which differ per node and name no IP address.
  ca: ""
  # Accepts the self-signed kubelet certificates that kubeadm and kind create by default.
  insecureSkipTlsVerify: false

resources:
  requests: {cpu: 20m, memory: 96Mi}
  limits: {cpu: "1", memory: 256Mi}

# Each pod has its own broker, which listens only on the pod's loopback address.
broker:
  image: eclipse-mosquitto:2.1.4-alpine
  port: 1883
  resources:
    requests: {cpu: 5m, memory: 16Mi}
    limits: {cpu: 500m, memory: 96Mi}

# Keeps the kubelet from evicting evictd itself.
priorityClassName: system-node-critical
nodeSelector:
  kubernetes.io/os: linux
tolerations:
  - operator: Exists
podAnnotations: {}
# Additional environment variables, for settings that come from Secrets.
env: []
# The size of /tmp, which is in memory and counts toward the memory limit.
tmpSizeLimit: 32Mi
# Additional volumes and their mounts in the evictd container, such as a ConfigMap with scripts.
extraVolumes: []
extraVolumeMounts: []
