"""The kubelet's eviction manager."""
