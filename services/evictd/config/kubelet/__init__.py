"""Read eviction settings from the kubelet's flags and files."""
