"""A private Kubernetes control plane, and a kubelet to go with it."""
